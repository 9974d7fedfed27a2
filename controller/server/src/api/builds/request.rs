//! Reads a slot command. Its newer options are in the query, because earlier controllers refuse unknown fields in the body.

use std::borrow::Cow;

use ombre_access::Principal;
use ombre_api::builds::{BuildAction, BuildCommandRequest};
use ombre_engine::{AuthorizedRequest, Intent, Interruption, JobOptions};
use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::probe::ReadyCheck;
use ombre_plan::token::TokenHash;
use ombre_release::builds::{BuildCommand, BuildRequest, Slots};
use ombre_release::duration::Millis;

use crate::api::commands::signature;
use crate::api::errors::ApiError;

#[derive(Clone, Copy)]
struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    fn get(self, name: &str) -> Option<Cow<'a, str>> {
        form_urlencoded::parse(self.0.as_bytes())
            .find_map(|(key, value)| (key == name).then_some(value))
    }

    fn has(self, flag: &str) -> bool {
        self.get(flag).is_some_and(|value| value == "true")
    }

    /// What a reservation is for.
    fn lease(self, build: Option<&str>) -> Result<Intent, ApiError> {
        Ok(match self.get("lease").as_deref() {
            None => Intent::Plain,
            Some("take") if self.has("undo") => Intent::UndoLease,
            Some("take") => Intent::Lease,
            Some("stop") => Intent::StopLease,
            Some("renew") if self.has("heartbeat") => Intent::Heartbeat,
            Some("renew") => self.renewal(build)?,
            Some("end") => match self.get("signal").as_deref() {
                None => Intent::Abandon,
                Some("int") => Intent::Interrupt(Interruption::ByOperator),
                Some("term") => Intent::Interrupt(Interruption::BySystem),
                Some(_) => return Err(ApiError::bad_request("`signal` must be `int` or `term`")),
            },
            Some(_) => {
                return Err(ApiError::bad_request(
                    "`lease` must be `take`, `stop`, `renew` or `end`",
                ));
            }
        })
    }

    /// What the holder of a lease is doing.
    fn renewal(self, build: Option<&str>) -> Result<Intent, ApiError> {
        if let Some(hash) = self.get("smoke_hash") {
            let test = TokenHash::parse(&hash).zip(self.duration("smoke_timeout")?);
            let detail = "`smoke_hash` must be a SHA-256 in hex, and needs `smoke_timeout`";
            let (hash, timeout) = test.ok_or_else(|| ApiError::bad_request(detail))?;
            return Ok(Intent::Test(hash, timeout));
        }
        Ok(match self.get("ready").as_deref() {
            None => Intent::Renew,
            Some("") => Intent::Probe(ReadyCheck::any_answer()),
            Some(url) => ReadyCheck::of_url(url, build.filter(|_| self.has("verify_build")))
                .map(Intent::Probe)
                .map_err(|error| ApiError::bad_request(format!("`ready`: {error}")))?,
        })
    }

    fn duration(self, name: &str) -> Result<Option<Millis>, ApiError> {
        let duration = self.get(name).map(|text| text.parse()).transpose();
        duration.map_err(|error| ApiError::bad_request(format!("`{name}`: {error}")))
    }

    fn options(self) -> Result<JobOptions, ApiError> {
        Ok(JobOptions {
            is_urgent: self.has("urgent"),
            drain: self.duration("drain")?.unwrap_or_default(),
            stops: self.has("stop"),
            can_roll: self.has("roll"),
            timeout: self.duration("timeout")?,
        })
    }
}

pub(super) fn signed(
    service: &str,
    principal: &Principal,
    sent: BuildCommandRequest,
    query: &str,
) -> Result<AuthorizedRequest, ApiError> {
    let BuildCommandRequest {
        command,
        build,
        slot,
        run,
        retry,
        force,
        actor,
        reason,
    } = sent;
    let query = Query(query);
    let leased = query.lease(build.as_deref())?;
    let options = query.options()?;
    let (command, intent) = match (command, build, slot) {
        (BuildAction::Reserve, build, None) => (BuildCommand::Reserve { build }, leased),
        (BuildAction::Release, Some(build), slot) if query.has("heartbeat") => {
            (BuildCommand::Release { build, slot }, Intent::Attended)
        }
        (BuildAction::Release, Some(build), slot) => {
            (BuildCommand::Release { build, slot }, Intent::Plain)
        }
        (BuildAction::Undo, build, Some(slot)) => {
            (BuildCommand::Undo, Intent::Stable { slot, build })
        }
        (BuildAction::Undo, build, None) => (
            BuildCommand::Undo,
            build.map_or(Intent::Plain, Intent::UndoTo),
        ),
        _ => {
            return Err(ApiError::bad_request(
                "`release` needs `build`, and `reserve` takes no `slot`",
            ));
        }
    };
    let actor = signature(principal, actor.as_deref(), &reason)?;
    let owner = run.map_or_else(
        || actor.clone(),
        |run| format!("{} in run {run}", principal.name),
    );
    Ok(AuthorizedRequest {
        service: service.to_owned(),
        request: BuildRequest {
            command,
            owner,
            retry,
            force,
        },
        intent,
        can_wait: query.has("wait"),
        options,
        expected: Vec::new(),
        scope: principal.services.clone(),
        actor,
        reason: if options.is_urgent {
            format!("urgent: {reason}")
        } else {
            reason
        },
    })
}

pub(super) fn expected(query: &str) -> Result<Vec<ExpectedChange>, ApiError> {
    let pairs = form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "expect");
    if pairs.clone().count() > ExpectedChange::MOST {
        return Err(ApiError::bad_request(format!(
            "`expect` may be given at most {} times",
            ExpectedChange::MOST
        )));
    }
    let changes: Result<_, _> = pairs
        .map(|(_, text)| text.parse::<ExpectedChange>())
        .collect();
    changes.map_err(|error| ApiError::bad_request(format!("`expect` is {error}")))
}

pub(super) fn check_ids(sent: &BuildCommandRequest) -> Result<(), ApiError> {
    let mut ids = [("build", &sent.build), ("run", &sent.run)].into_iter();
    let Some((field, _)) = ids.find(|(_, id)| !id.as_deref().is_none_or(Slots::is_build_id)) else {
        return Ok(());
    };
    Err(ApiError::bad_request(format!(
        "`{field}` must be 1 to 200 letters, digits and `-_.+:/@=%`, such as a commit or a tag"
    )))
}
