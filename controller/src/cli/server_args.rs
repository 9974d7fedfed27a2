//! The options for a store in PostgreSQL.

use std::env;
use std::path::PathBuf;

use ombre_runtime::http_clients::Clients;
use ombre_store::{PostgresAddressError, PostgresServer};

/// The PostgreSQL database of one or several controllers.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ServerArgs {
    /// Store all state in this PostgreSQL database instead of the state directory, such as
    /// `postgres://ombre@db.example.com/ombre`. Several controllers can share it: one leads and the others stand by.
    /// TLS is required unless the URL ends with `?sslmode=disable`.
    #[arg(long, value_name = "URL", env = "OMBRE_STORE", hide_env_values = true)]
    pub store: Option<String>,
    /// A file containing the password for `--store`.
    #[arg(
        long,
        value_name = "FILE",
        requires = "store",
        env = "OMBRE_STORE_PASSWORD_FILE"
    )]
    pub store_password_file: Option<PathBuf>,
}

impl ServerArgs {
    /// The database, if there is one. It has to prove itself to the authorities that `clients` trust.
    pub(super) fn server(
        &self,
        clients: &Clients,
    ) -> Result<Option<PostgresServer>, PostgresAddressError> {
        let file = |name| {
            env::var_os(name)
                .filter(|it| !it.is_empty())
                .map(PathBuf::from)
        };
        let server = |address: &String| {
            let password_file = self.store_password_file.clone();
            let open = match is_in_arguments(address) {
                true => PostgresServer::new,
                false => PostgresServer::from_secret,
            };
            let server = open(address, password_file, clients.tls().clone())?
                .or_files(file("PGPASSFILE"), file("PGSSLROOTCERT"))
                .with_ca_file(clients.ca_file.as_deref())?;
            Ok(server.or_password(env::var("PGPASSWORD").ok().filter(|it| !it.is_empty())))
        };
        self.store.as_ref().map(server).transpose()
    }
}

/// Every user of a machine can read the arguments of a process, but not its environment.
fn is_in_arguments(address: &str) -> bool {
    env::args_os().any(|argument| argument.to_string_lossy().ends_with(address))
}
