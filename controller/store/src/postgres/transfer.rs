//! Moves everything between a file of SQLite and a PostgreSQL database. Both have the same tables, and so rows are copied as
//! they are.

use rusqlite::Connection;
use tokio_postgres::types::Type;

use crate::catalog::{StoreKind, Treatment};
use crate::sql::{Db, Parameter, SqlResult, Transaction};
use crate::tables::revisions;

/// A table that both databases have.
struct Table {
    name: &'static str,
    treatment: Treatment,
    columns: Vec<(String, Type)>,
}

impl Table {
    /// All that are copied, as a database of SQLite has them.
    fn all(sqlite: &Connection) -> SqlResult<Vec<Self>> {
        let db = Db::Sqlite(sqlite);
        let tables = StoreKind::Releases.restored().map(|(name, treatment)| {
            let columns = "SELECT name, type FROM pragma_table_info(?1)";
            let columns = db.query(columns, &[&name], |row| {
                let kind: String = row.get(1)?;
                let kind = match kind.as_str() {
                    "INTEGER" => Type::INT8,
                    "BLOB" => Type::BYTEA,
                    _ => Type::TEXT,
                };
                Ok((row.get(0)?, kind))
            })?;
            Ok(Self {
                name,
                treatment,
                columns,
            })
        });
        tables.collect()
    }

    fn column_names(&self) -> String {
        let names = self.columns.iter().map(|(name, _)| name.as_str());
        names.collect::<Vec<_>>().join(", ")
    }

    /// Adds the rows that the table has in one database to the other one.
    fn copy(&self, from: &Db<'_>, to: &Transaction<'_>) -> SqlResult<()> {
        let places = (1..=self.columns.len()).map(|number| format!("?{number}"));
        let (columns, places) = (self.column_names(), Vec::from_iter(places).join(", "));
        let into = format!("INTO {} ({columns}) VALUES ({places})", self.name);
        let sql = match **to {
            Db::Sqlite(_) => format!("INSERT OR REPLACE {into}"),
            Db::Postgres(_) => format!("INSERT {into} ON CONFLICT DO NOTHING"),
        };
        for row in self.rows(from)? {
            let values: Vec<&dyn Parameter> = row.iter().map(|value| &**value).collect();
            to.execute(&sql, &values)?;
        }
        Ok(())
    }

    fn rows(&self, db: &Db<'_>) -> SqlResult<Vec<Vec<Box<dyn Parameter>>>> {
        let sql = format!("SELECT {} FROM {}", self.column_names(), self.name);
        db.query(&sql, &[], |row| {
            let columns = self.columns.iter().enumerate();
            let columns = columns.map(|(at, (_, kind))| -> SqlResult<Box<dyn Parameter>> {
                Ok(match *kind {
                    Type::INT8 => Box::new(row.get::<Option<i64>>(at)?),
                    Type::BYTEA => Box::new(row.get::<Option<Vec<u8>>>(at)?),
                    _ => Box::new(row.get::<Option<String>>(at)?),
                })
            });
            columns.collect()
        })
    }
}

/// Copies everything into an empty database of SQLite with the tables of this release.
pub(crate) fn to_sqlite(db: &Db<'_>, sqlite: &Connection) -> SqlResult<()> {
    let to = Transaction::new(Db::Sqlite(sqlite));
    Table::all(sqlite)?
        .iter()
        .try_for_each(|it| it.copy(db, &to))
}

/// Replaces everything by what a database of SQLite has. The audit log keeps what it has, and gets back what it lacks.
pub(crate) fn from_sqlite(change: &Transaction<'_>, sqlite: &Connection) -> SqlResult<()> {
    let before = revisions::read(change)?;
    for table in Table::all(sqlite)? {
        if table.treatment != Treatment::Merged {
            change.execute(&format!("DELETE FROM {}", table.name), &[])?;
        }
        table.copy(&Db::Sqlite(sqlite), change)?;
    }
    let next = "SELECT setval(pg_get_serial_sequence('history', 'id'),
        (SELECT COALESCE(MAX(id), 0) + 1 FROM history), FALSE)";
    change.query(next, &[], |_| Ok(()))?;
    revisions::publish_above(change, before.last)
}
