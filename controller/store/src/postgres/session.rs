//! One connection to PostgreSQL, for code that blocks. Each call has a limit, so that a database which hangs is one that
//! cannot be used, and not one for which everything waits.

use std::cell::Cell;
use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use super::server::PostgresServer;
use crate::sql::parameter::{Parameter, SqlError, SqlResult};

/// How long a statement may take. The server ends those of a change after a second.
const ANSWER: Duration = Duration::from_secs(5);
/// How long new tables may take.
const MIGRATION: Duration = Duration::from_secs(600);

/// Drives all connections. The threads that use them block.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("postgres")
        .enable_all()
        .build()
});

/// A connection.
#[derive(Debug)]
pub(crate) struct Session {
    client: Client,
    /// Set after a timeout, because the late answer would be taken for the next one, and when the server has become
    /// read-only, because `target_session_attrs` is checked only when connecting.
    is_spent: Cell<bool>,
}

impl Session {
    /// Connects.
    pub(crate) fn open(server: &PostgresServer) -> SqlResult<Self> {
        wait(server.connect_timeout(), Self::connect(server))
    }

    pub(super) async fn connect(server: &PostgresServer) -> SqlResult<Self> {
        let (client, connection) = server.config()?.connect(server.tls()).await?;
        // It ends with the client, whose next call returns its errors.
        tokio::spawn(connection);
        Ok(Self {
            client,
            is_spent: Cell::new(false),
        })
    }

    /// Whether it can be used no more.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_spent.get() || self.client.is_closed()
    }

    /// Runs statements without parameters.
    pub(crate) fn run(&self, sql: &str) -> SqlResult<()> {
        self.wait(ANSWER, self.client.batch_execute(sql))
    }

    /// Runs statements that change tables.
    pub(crate) fn migrate(&self, sql: &str) -> SqlResult<()> {
        self.wait(MIGRATION, self.client.batch_execute(sql))
    }

    /// The rows that a statement finds.
    pub(crate) fn query(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
    ) -> SqlResult<Vec<tokio_postgres::Row>> {
        let sql = translated(sql);
        self.wait(ANSWER, self.client.query_typed(&sql, &typed(values)))
    }

    /// The number of rows that a statement has changed.
    pub(crate) fn execute(&self, sql: &str, values: &[&dyn Parameter]) -> SqlResult<usize> {
        let sql = translated(sql);
        let changed = self.wait(ANSWER, self.client.execute_typed(&sql, &typed(values)))?;
        Ok(usize::try_from(changed).unwrap_or(usize::MAX))
    }

    fn wait<T>(
        &self,
        limit: Duration,
        answer: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> SqlResult<T> {
        let answer = wait(limit, answer);
        match &answer {
            Err(SqlError::NoAnswer(_)) => self.is_spent.set(true),
            Err(SqlError::Postgres(error))
                if error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) =>
            {
                self.is_spent.set(true)
            }
            _ => {}
        }
        answer
    }
}

/// Parameters as PostgreSQL has them. No statement has a question mark for anything else.
fn translated(sql: &str) -> String {
    sql.replace('?', "$")
}

/// With its types a statement needs no preparation: one answer instead of three, and poolers may give each change another
/// connection.
fn typed<'a>(values: &'a [&'a dyn Parameter]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    let typed = values.iter().map(|value| {
        let untyped: &(dyn ToSql + Sync) = *value;
        (untyped, value.kind())
    });
    typed.collect()
}

/// Blocks. A thread of the controller's own runtime gives its tasks to another one meanwhile.
pub(super) fn wait<T, E: Into<SqlError>>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> SqlResult<T> {
    let runtime = RUNTIME.as_ref();
    let runtime = runtime.map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
    let answer = async { timeout(limit, work).await };
    match block_in_place(|| runtime.block_on(answer)) {
        Ok(answer) => answer.map_err(Into::into),
        Err(_) => Err(SqlError::NoAnswer(limit)),
    }
}
