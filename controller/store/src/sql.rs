//! The same SQL for both databases. A statement is written once, with parameters such as `?1`, in what SQLite and
//! PostgreSQL have in common. Only what cannot be common is elsewhere: tables, triggers and connections.

pub(crate) mod parameter;

use std::ops::Deref;

use rusqlite::{Connection, params_from_iter};

use crate::postgres::session::Session;
pub use parameter::SqlError;
pub(crate) use parameter::{Parameter, SqlResult};

/// A connection to either database, for statements that only read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Db<'a> {
    Sqlite(&'a Connection),
    Postgres(&'a Session),
}

/// A connection on which a change has begun.
#[derive(Debug)]
pub(crate) struct Transaction<'a>(Db<'a>);

/// What can be read from a column.
pub(crate) trait Column:
    rusqlite::types::FromSql + for<'a> tokio_postgres::types::FromSql<'a>
{
}

/// A row that was found.
pub(crate) enum Row<'a> {
    Sqlite(&'a rusqlite::Row<'a>),
    Postgres(&'a tokio_postgres::Row),
}

impl Db<'_> {
    /// All rows that a statement finds.
    pub(crate) fn query<T>(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
        mut read: impl FnMut(&Row<'_>) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        match self {
            Self::Sqlite(db) => {
                let mut statement = db.prepare_cached(sql)?;
                let mut rows = statement.query(params_from_iter(of_sqlite(values)))?;
                let mut found = Vec::new();
                while let Some(row) = rows.next()? {
                    found.push(read(&Row::Sqlite(row))?);
                }
                Ok(found)
            }
            Self::Postgres(session) => {
                let rows = session.query(sql, values)?;
                rows.iter().map(|row| read(&Row::Postgres(row))).collect()
            }
        }
    }

    /// The first row that a statement finds.
    pub(crate) fn query_first<T>(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
        read: impl FnMut(&Row<'_>) -> SqlResult<T>,
    ) -> SqlResult<Option<T>> {
        Ok(self.query(sql, values, read)?.into_iter().next())
    }
}

impl<'a> Transaction<'a> {
    /// The caller has begun it, and commits it or not.
    pub(crate) const fn new(db: Db<'a>) -> Self {
        Self(db)
    }

    /// Runs a statement, and returns the number of rows that it has changed.
    pub(crate) fn execute(&self, sql: &str, values: &[&dyn Parameter]) -> SqlResult<usize> {
        match &self.0 {
            Db::Sqlite(db) => {
                let mut statement = db.prepare_cached(sql)?;
                Ok(statement.execute(params_from_iter(of_sqlite(values)))?)
            }
            Db::Postgres(session) => session.execute(sql, values),
        }
    }

    /// Lets controllers that follow know of this change. A file of SQLite has none.
    pub(crate) fn announce(&self) -> SqlResult<()> {
        match &self.0 {
            Db::Sqlite(_) => Ok(()),
            Db::Postgres(session) => {
                let sql = "UPDATE leader SET changes = changes + 1";
                session.execute(sql, &[]).map(drop)
            }
        }
    }
}

impl<'a> Deref for Transaction<'a> {
    type Target = Db<'a>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Row<'_> {
    /// The value of a column, counted from 0.
    pub(crate) fn get<T: Column>(&self, column: usize) -> SqlResult<T> {
        Ok(match self {
            Self::Sqlite(row) => row.get(column)?,
            Self::Postgres(row) => row.try_get(column)?,
        })
    }
}

impl<T> Column for T where T: rusqlite::types::FromSql + for<'a> tokio_postgres::types::FromSql<'a> {}

fn of_sqlite<'a>(values: &'a [&'a dyn Parameter]) -> impl Iterator<Item = &'a dyn rusqlite::ToSql> {
    values.iter().map(|value| *value as &dyn rusqlite::ToSql)
}
