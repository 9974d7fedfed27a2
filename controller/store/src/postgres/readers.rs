//! The pool of connections for reads. A slow query holds one of these, never the connection that renews the lease.

use std::io;

use deadpool::managed::{Manager, Metrics, Pool, PoolError, RecycleError, RecycleResult};

use super::server::PostgresServer;
use super::session::{Session, wait};
use crate::READERS;
use crate::sql::{Db, SqlError, SqlResult};

/// `SET LOCAL`, because a transaction pooler gives each transaction another connection.
const BEGIN: &str = "BEGIN READ ONLY; SET LOCAL statement_timeout = '3s'";

/// Connections are opened when they are first needed.
#[derive(Debug)]
pub(crate) struct Readers(Pool<Connector>);

#[derive(Debug)]
struct Connector(PostgresServer);

#[derive(Debug)]
struct Reader {
    session: Session,
    /// A read-only server answers reads without an error, so only this shows that it may be a former primary.
    generation: u64,
}

impl Readers {
    pub(crate) fn new(server: PostgresServer) -> SqlResult<Self> {
        let pool = Pool::builder(Connector(server)).max_size(READERS).build();
        Ok(Self(pool.map_err(io::Error::other)?))
    }

    pub(crate) fn read<T>(&self, work: impl FnOnce(&Db<'_>) -> SqlResult<T>) -> SqlResult<T> {
        let reader = wait(self.0.manager().0.connect_timeout(), async {
            self.0.get().await.map_err(|error| match error {
                PoolError::Backend(error) => error,
                other => io::Error::other(other).into(),
            })
        })?;
        let session = &reader.session;
        session.run(BEGIN)?;
        let found = work(&Db::Postgres(session));
        if !session.is_broken() {
            session.run("ROLLBACK")?;
        }
        found
    }
}

impl Manager for Connector {
    type Type = Reader;
    type Error = SqlError;

    async fn create(&self) -> SqlResult<Reader> {
        let generation = self.0.generation();
        let session = Session::connect(&self.0).await?;
        Ok(Reader {
            session,
            generation,
        })
    }

    async fn recycle(&self, reader: &mut Reader, _: &Metrics) -> RecycleResult<SqlError> {
        match reader.session.is_broken() || reader.generation != self.0.generation() {
            true => Err(RecycleError::message(
                "the connection is broken or outdated",
            )),
            false => Ok(()),
        }
    }
}
