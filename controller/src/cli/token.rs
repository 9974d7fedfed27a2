//! `ombre token create`: makes a token and the lines for the access file.

use std::io;

use ombre_access::Role;
use ombre_access::token::Token;
use serde_json::json;

use super::output::OutputFormat;

/// `ombre token`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TokenArgs {
    /// What to do.
    #[command(subcommand)]
    pub subcommand: TokenSubcommand,
}

/// The subcommands of `ombre token`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum TokenSubcommand {
    /// Generate a token. Prints it to standard output, and its access file entry to standard error. The token is not
    /// stored and cannot be shown again.
    Create(CreateArgs),
}

/// `ombre token create`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CreateArgs {
    /// The name of the principal that the token belongs to.
    #[arg(long, default_value = "new-principal")]
    pub name: String,
    /// The principal's role.
    #[arg(long, value_enum, default_value_t = Role::Viewer)]
    pub role: Role,
}

/// Prints the token.
pub(crate) fn run(args: &TokenArgs, output: OutputFormat) -> anyhow::Result<()> {
    let TokenSubcommand::Create(args) = &args.subcommand;
    let token = Token::create().map_err(io::Error::other)?;
    // First the token: with a full disk behind standard output the lines would be those of a token that is lost.
    let lines = lines(args, &token);
    let answer = json!({
        "token": token.secret(),
        "access_file_entry": lines.trim().trim_start_matches("- "),
    });
    output.print(&answer, token.secret())?;
    output.remark(format_args!(
        "\nfor the access file, under `principals:`\n{lines}"
    ));
    Ok(())
}

fn lines(args: &CreateArgs, token: &Token) -> String {
    let services = match args.role {
        Role::Envoy => "",
        _ => "services: [\"*\"], ",
    };
    let (name, role, hash) = (&args.name, args.role, token.hash());
    format!("  - {{ name: {name}, role: {role}, {services}tokens: [\"{hash}\"] }}")
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;
    use ombre_access::raw::load;

    use super::*;

    #[test]
    fn lines_are_valid_in_an_access_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.yaml");
        for role in Role::value_variants() {
            let token = Token::create().unwrap();
            let args = CreateArgs {
                name: "ann".to_owned(),
                role: *role,
            };
            let lines = lines(&args, &token);
            std::fs::write(
                &path,
                format!("apiVersion: ombre/v1\nprincipals:\n{lines}\n"),
            )
            .unwrap();
            let rules = load(&path).unwrap();
            let principal = rules.with_token(token.secret().as_bytes()).unwrap();
            assert_eq!((&*principal.name, principal.role), ("ann", *role));
            assert!(!lines.contains(token.secret()));
        }
    }
}
