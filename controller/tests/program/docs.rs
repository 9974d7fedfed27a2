//! Every command line in the pages that answer questions, run beside a controller.

use ombre_controller::cli;

use super::*;

const PAGES: [&str; 3] = [
    "start/concepts.md",
    "operating/troubleshooting.md",
    "releasing/jobs.md",
];
const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: checkout
    routes:
      - { name: checkout, path: /checkout }
      - { name: purchases, path: /purchases }
    versions:
      - { name: v1, cluster: checkout_v1 }
      - { name: v2, cluster: checkout_v2 }
    default: v1
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 10 }
    experiment: { experiment: button, groups: [{ name: control, weight: 100 }] }
";

/// The commands in shell blocks, and those with arguments in sentences and tables.
fn commands(page: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs")
        .join(page);
    let text = fs::read_to_string(path).unwrap();
    let lines = text.lines().flat_map(|line| {
        let quoted = line.split('`').skip(1).step_by(2);
        let quoted = quoted.filter(|command| command.split(' ').count() > 2);
        let whole = Some(line.trim()).filter(|line| !line.contains('`'));
        quoted.chain(whole).map(str::to_owned).collect::<Vec<_>>()
    });
    lines.filter(|line| line.starts_with("ombre ")).collect()
}

#[test]
fn every_command_in_the_pages_works() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let program = Path::new(env!("CARGO_BIN_EXE_ombre")).parent().unwrap();
    let mut count = 0;
    for page in PAGES {
        for line in commands(page) {
            // They run until they are ended, or need an Envoy or the tutorial's files. The e2e test `installed` runs them.
            if ["ombre serve", "ombre init", "ombre wait", "ombre release"]
                .iter()
                .any(|name| line.starts_with(name))
            {
                continue;
            }
            let line = line.replace(
                "http://127.0.0.1:8600",
                &format!("http://{}", serving.address),
            );
            let output = Command::new("/bin/sh")
                .args(["-c", &format!("{line} --output json < /dev/null")])
                .current_dir(dir.path())
                .env_clear()
                .env("PATH", program)
                .env("OMBRE_STATE_DIR", "state")
                .env("OMBRE_CONTROLLER", format!("http://{}", serving.address))
                .output()
                .unwrap();
            let errors = text(&output.stderr);
            // The release may have been moved by the line before.
            let is_refused = errors.contains("\"status\":409");
            let is_done = matches!(output.status.code(), Some(0 | 2));
            assert!(is_done || is_refused, "{page}: {line}: {errors}");
            count += 1;
        }
    }
    assert!(count > 8, "only {count} commands");
}

/// The help of a command, and of all below it.
fn helps(command: &mut clap::Command) -> String {
    let own = command.render_long_help().to_string();
    command
        .get_subcommands_mut()
        .map(helps)
        .chain([own])
        .collect()
}

#[test]
fn help_has_no_words_of_the_code() {
    let help = helps(&mut cli::command()).to_lowercase();
    let internal = [
        "decisions",
        "documents",
        "epoch",
        "lease",
        "revision",
        "revisions",
        "sealed",
        "snapshot",
        "tick",
        "verdict",
    ];
    let mut lines: Vec<&str> = help.lines().collect();
    lines.retain(|line| {
        line.split(|c: char| !c.is_alphabetic())
            .any(|word| internal.contains(&word))
    });
    assert!(lines.is_empty(), "{lines:#?}");
}

#[test]
fn status_has_yaml_and_colors_as_asked() {
    let dir = dir_with(&[("policy.yaml", POLICY)]);
    let mut serving = Serving::start(dir.path());
    serving.until("policy published");
    let status = |format: &str, variables: &[&str]| {
        let mut command = ombre(dir.path());
        command.args([
            "status",
            "--state-dir",
            "state",
            "--controller",
            &serving.address,
            "-o",
            format,
        ]);
        text(
            &command
                .envs(variables.iter().map(|name| (name, "1")))
                .output()
                .unwrap()
                .stdout,
        )
    };
    let yaml = status("yaml", &[]);
    assert!(yaml.contains("name: checkout"), "{yaml}");
    let yaml: serde_json::Value = serde_saphyr::from_str(&yaml).unwrap();
    let json: serde_json::Value = serde_json::from_str(&status("json", &[])).unwrap();
    assert_eq!(yaml["policy"], json["policy"]);
    for (variables, has_colors) in [
        (&[][..], false),
        (&["CLICOLOR_FORCE"], true),
        (&["CLICOLOR_FORCE", "NO_COLOR"], false),
    ] {
        assert_eq!(
            status("text", variables).contains('\x1b'),
            has_colors,
            "{variables:?}"
        );
    }
}
