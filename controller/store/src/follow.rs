//! Several controllers with one PostgreSQL: those that do not lead read what the leader stores, tell it what they see, and
//! ask it what their clients ask.

use std::time::Instant;

use strum::IntoStaticStr;

use crate::postgres::leader::own_name;
use crate::sql::{Parameter, Row, SqlResult};
use crate::tables::published::{self, Stored};
use crate::{Store, StoreError};

/// How long a request waits for a leader, in seconds. What was not taken up by then never is.
const PATIENCE: i64 = 30;
/// How long the answer of a request is kept, in seconds.
const KEPT: i64 = 600;

/// The part of its reports by which a controller shows that it runs.
pub(crate) const PRESENCE: &str = "presence";

/// What a controller tells the leader. Each part is stored by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReportKey {
    /// The controller.
    pub controller: String,
    /// The part.
    pub part: String,
}

/// How new a report is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportAge {
    /// Rises as long as its controller lives and reaches the database.
    pub beat: i64,
    /// Rises when the report says something else.
    pub version: i64,
}

/// What is asked of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Question {
    /// To answer a request of the API.
    Api,
    /// To publish policy files.
    Policy,
}

/// What became of a request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// No leader has taken it up.
    Waits,
    /// The leader works on it.
    TakenUp,
    /// The leader ended before it answered. Nobody knows whether it has done what was asked.
    Unknown,
    /// The answer.
    Answered(Vec<u8>),
}

impl Store {
    /// The name of this controller among those with the same database.
    pub fn controller_name() -> String {
        own_name()
    }

    /// When this controller last asked whether there are changes. [`Store::follow`] finds those before that.
    pub fn looked_at(&self) -> Option<Instant> {
        self.postgres()?.news().map(|(asked, _)| asked)
    }

    /// Reads what the leader has stored, if that is more than at the last call, and lets `publish` publish it. This
    /// controller is up to date only if that succeeds. Whether there was something new.
    pub fn follow(&self, publish: impl FnOnce(Stored) -> bool) -> Result<bool, StoreError> {
        let Some(database) = self.postgres() else {
            return Ok(false);
        };
        let Some((asked, news)) = database.news() else {
            return Ok(false);
        };
        let mut followed = self.followed.lock();
        let is_new = *followed != Some(news);
        // It may see later changes too, which are read again next time.
        if is_new && !publish(database.read_at_once(published::read)?) {
            return Ok(false);
        }
        *followed = Some(news);
        database.follows_since(asked);
        Ok(is_new)
    }

    /// Tells the leader that a part of the report is as it was. Whether the database still has it.
    pub fn keep_report(&self, part: &str) -> Result<bool, StoreError> {
        let sql =
            "UPDATE reports SET beat = beat + 1 WHERE controller = ?1 AND part = ?2 RETURNING 1";
        let kept = self.ask(sql, &[&own_name(), &part], |_| Ok(()))?;
        Ok(!kept.is_empty())
    }

    /// Replaces a part of the report.
    pub fn report(&self, part: &str, body: &[u8]) -> Result<(), StoreError> {
        let sql =
            "INSERT INTO reports (controller, part, beat, version, body) VALUES (?1, ?2, 1, 1, ?3)
            ON CONFLICT (controller, part) DO UPDATE
            SET beat = reports.beat + 1, version = reports.version + 1, body = excluded.body
            RETURNING 1";
        self.ask(sql, &[&own_name(), &part, &body], |_| Ok(()))
            .map(drop)
    }

    /// The reports of the other controllers.
    pub fn reports(&self) -> Result<Vec<(ReportKey, ReportAge)>, StoreError> {
        let sql = "SELECT controller, part, beat, version FROM reports WHERE controller <> ?1 AND part <> ?2";
        self.ask(sql, &[&own_name(), &PRESENCE], |row| {
            let (controller, part) = (row.get(0)?, row.get(1)?);
            let (beat, version) = (row.get(2)?, row.get(3)?);
            Ok((ReportKey { controller, part }, ReportAge { beat, version }))
        })
    }

    /// What a report says. `None` if it is not there any more.
    pub fn read_report(&self, key: &ReportKey) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT body FROM reports WHERE controller = ?1 AND part = ?2";
        let found = self.ask(sql, &[&key.controller, &key.part], |row| row.get(0))?;
        Ok(found.into_iter().next())
    }

    /// Forgets a controller that has ended.
    pub fn forget_reports(&self, controller: &str) -> Result<(), StoreError> {
        let sql = "DELETE FROM reports WHERE controller = ?1 AND part <> ?2 RETURNING 1";
        self.ask(sql, &[&controller, &PRESENCE], |_| Ok(()))
            .map(drop)
    }

    /// Asks the leader. The caller draws the id, so that it can take the request back whatever happens.
    pub fn ask_leader(&self, id: &str, question: Question, body: &[u8]) -> Result<(), StoreError> {
        let sql = "INSERT INTO requests (id, question, body) VALUES (?1, ?2, ?3) RETURNING 1";
        let question: &str = question.into();
        self.ask(sql, &[&id, &question, &body], |_| Ok(()))
            .map(drop)
    }

    /// What became of a request.
    pub fn request(&self, id: &str) -> Result<Request, StoreError> {
        let sql = "SELECT epoch, answer, (SELECT epoch FROM leader) FROM requests WHERE id = ?1";
        let found = self.ask(sql, &[&id], |row| {
            let (taken, answer): (Option<i64>, Option<Vec<u8>>) = (row.get(0)?, row.get(1)?);
            let leader: i64 = row.get(2)?;
            Ok(match (taken, answer) {
                (_, Some(answer)) => Request::Answered(answer),
                (None, None) => Request::Waits,
                (Some(taken), None) if taken == leader => Request::TakenUp,
                (Some(_), None) => Request::Unknown,
            })
        })?;
        Ok(found.into_iter().next().unwrap_or(Request::Unknown))
    }

    /// Forgets a request whose answer was read.
    pub fn forget_request(&self, id: &str) -> Result<(), StoreError> {
        let sql = "DELETE FROM requests WHERE id = ?1 RETURNING 1";
        self.ask(sql, &[&id], |_| Ok(())).map(drop)
    }

    /// Takes back a request. Whether nobody has taken it up: then nobody will.
    pub fn withdraw(&self, id: &str) -> Result<bool, StoreError> {
        // Also one that is still on its way to the database.
        let sql = "INSERT INTO requests (id, question, body, epoch) VALUES (?1, '', '', 0)
            ON CONFLICT (id) DO UPDATE SET epoch = COALESCE(requests.epoch, 0) RETURNING epoch";
        let epoch: Vec<i64> = self.ask(sql, &[&id], |row| row.get(0))?;
        Ok(epoch == [0])
    }

    /// Whether there is something to take up.
    pub fn is_asked(&self, question: Question) -> Result<bool, StoreError> {
        let question: &str = question.into();
        let sql = "SELECT 1 FROM requests
            WHERE question = ?2 AND epoch IS NULL AND at > unixepoch() - ?1 LIMIT 1";
        let waiting = self.ask(sql, &[&PATIENCE, &question], |_| Ok(()))?;
        Ok(!waiting.is_empty())
    }

    /// Takes up what clients of other controllers ask, in its order. No other leader will do it.
    pub fn take_requests(&self, question: Question) -> Result<Vec<(String, Vec<u8>)>, StoreError> {
        if !self.is_asked(question)? {
            return Ok(Vec::new());
        }
        let question: &str = question.into();
        let sql = "UPDATE requests SET epoch = (SELECT epoch FROM leader)
            WHERE question = ?2 AND epoch IS NULL AND at > unixepoch() - ?1 RETURNING number, id, body";
        let row = |row: &Row<'_>| Ok((row.get::<i64>(0)?, (row.get(1)?, row.get(2)?)));
        let mut taken = self.write(|change| change.query(sql, &[&PATIENCE, &question], row))?;
        taken.sort_unstable_by_key(|(number, _)| *number);
        Ok(taken.into_iter().map(|(_, request)| request).collect())
    }

    /// Answers a request, and forgets those that nobody waits for any more.
    pub fn answer(&self, id: &str, body: &[u8]) -> Result<(), StoreError> {
        let sql = "UPDATE requests SET answer = ?2 WHERE id = ?1 RETURNING 1";
        self.ask(sql, &[&id, &body], |_| Ok(()))?;
        let old = "DELETE FROM requests WHERE at < unixepoch() - ?1 RETURNING 1";
        self.ask(old, &[&KEPT], |_| Ok(())).map(drop)
    }

    /// Runs one statement on the tables that controllers share, whoever leads. A file of SQLite has none of them.
    pub(crate) fn ask<T>(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
        row: impl FnMut(&Row<'_>) -> SqlResult<T>,
    ) -> Result<Vec<T>, StoreError> {
        match self.postgres() {
            None => Ok(Vec::new()),
            Some(database) => database.coordinate(|db| db.query(sql, values, row)),
        }
    }
}
