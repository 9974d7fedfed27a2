//! The program `ombre`.

use std::process::ExitCode;

fn main() -> ExitCode {
    ombre_runtime::version::set_commit(ombre_commit::commit!());
    ombre_controller::cli::main().into()
}
