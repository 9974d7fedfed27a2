//! Reads a slot command. Its newer options are in the query, because earlier controllers refuse unknown fields in the body.

use std::borrow::Cow;

use ombre_api::builds::{BuildAction, BuildCommandRequest};
use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::probe::ProbeRequest;
use ombre_release::builds::{BuildCommand, BuildRequest, Slots};

use crate::access::Principal;
use crate::api::commands::signature;
use crate::api::errors::ApiError;
use crate::releases::{Intent, JobOptions, SignedRequest};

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
            Some("renew") => self.probe(build)?.map_or(Intent::Renew, Intent::Probe),
            Some("end") => Intent::Abandon,
            Some(_) => {
                return Err(ApiError::bad_request(
                    "`lease` must be `take`, `stop`, `renew` or `end`",
                ));
            }
        })
    }

    fn probe(self, build: Option<&str>) -> Result<Option<ProbeRequest>, ApiError> {
        let call = match self.get("ready").as_deref() {
            None => return Ok(None),
            Some("") => ProbeRequest::default(),
            Some(url) => url
                .parse()
                .map_err(|error| ApiError::bad_request(format!("`ready`: {error}")))?,
        };
        Ok(Some(match build {
            Some(build) if self.has("verify_build") => call.naming(build),
            _ => call,
        }))
    }

    fn options(self) -> Result<JobOptions, ApiError> {
        let drain = self.get("drain").map(|text| text.parse()).transpose();
        let drain = drain.map_err(|error| ApiError::bad_request(format!("`drain`: {error}")))?;
        Ok(JobOptions {
            is_urgent: self.has("urgent"),
            drain: drain.unwrap_or_default(),
            stops: self.has("stop"),
        })
    }
}

pub(super) fn signed(
    service: &str,
    principal: &Principal,
    sent: BuildCommandRequest,
    query: &str,
) -> Result<SignedRequest, ApiError> {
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
    Ok(SignedRequest {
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
