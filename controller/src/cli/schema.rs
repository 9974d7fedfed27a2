//! `ombre schema`: prints the JSON Schema of policy files, for editors.

use ombre_language::schema;

use super::output::OutputFormat;

/// `ombre schema`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SchemaArgs {
    /// Print the schema for experiment files instead.
    #[arg(long)]
    pub experiment: bool,
    /// Print the CustomResourceDefinition of the Kubernetes `Release` resource instead, as YAML.
    #[arg(long, conflicts_with = "experiment")]
    pub crd: bool,
}

/// Prints the schema, which is JSON in both formats.
pub(crate) fn run(args: &SchemaArgs, output: OutputFormat) -> anyhow::Result<()> {
    if args.crd {
        let definition = ombre_kubernetes::crd::definition();
        return output.print(
            &definition,
            serde_saphyr::to_string(&definition)?.trim_end(),
        );
    }
    let schema = match args.experiment {
        true => schema::experiment(),
        false => schema::policy(),
    };
    output.print(&schema, serde_json::to_string_pretty(&schema)?)
}
