//! The queue of jobs, and when one takes over from another.

use ombre_release::jobs::JobTable;

use super::*;

const HOME: &str = "slots: [blue, green], home: blue";

impl Fixture {
    /// Sends a command of the job that is named for its build, and returns the slot or the refusal. A `fix` is urgent.
    async fn job(&mut self, service: &str, build: &str, intent: Intent) -> String {
        let active = self.engine.publisher.status().active.unwrap();
        polled(&self.engine, "one", active.decisions_revision.get());
        let command = match intent {
            Intent::Plain | Intent::Attended => release(build),
            _ => BuildCommand::Reserve {
                build: Some(build.to_owned()),
            },
        };
        let mut signed = signed(service, build, command, intent);
        signed.options.is_urgent = build.starts_with("fix");
        match self.engine.build(&signed).await {
            Ok(slot) => slot.unwrap_or_default(),
            Err(error) => error.to_string(),
        }
    }

    async fn wait(&mut self, seconds: u64) {
        self.run_for(Millis::from_secs(seconds));
        self.engine.follow_jobs().await;
    }
}

#[tokio::test]
async fn silent_job_holds_up_nobody_and_overwrites_nothing() {
    let mut fixture = Fixture::with(&policy(HOME)).await;
    for (seconds, build, intent, expected) in [
        (0, "a", Intent::Lease, "green"),
        (0, "b", Intent::Lease, "place 1"),
        (0, "c", Intent::Lease, "place 2"),
        (0, "a", Intent::Abandon, ""),
        (
            15,
            "c",
            Intent::Lease,
            "place 2 in the queue: the job of build b goes first",
        ),
        (10, "c", Intent::Lease, "green"),
        (0, "b", Intent::Lease, "build b is not released"),
        (0, "d", Intent::Lease, "place 1"),
        (
            0,
            "fix",
            Intent::Lease,
            "place 1 in the queue: green is being deployed to",
        ),
        (0, "e", Intent::Lease, "place 2"),
        (0, "d", Intent::Lease, "build d is not released"),
        (0, "c", Intent::Attended, "build c is not released"),
        (0, "c", Intent::Abandon, ""),
        (0, "fix", Intent::Lease, "green"),
    ] {
        fixture.wait(seconds).await;
        let answer = fixture.job("api", build, intent).await;
        assert!(answer.starts_with(expected), "{build}: {answer}");
    }
    for build in 1..JobTable::MOST_QUEUED {
        fixture.job("api", &build.to_string(), Intent::Lease).await;
    }
    assert!(
        fixture
            .job("api", "last", Intent::Lease)
            .await
            .starts_with("32 jobs are waiting")
    );
}

#[tokio::test]
async fn deployment_of_a_silent_job_is_not_released_as_another_build() {
    let mut fixture = Fixture::with(&policy(HOME)).await;
    fixture.job("api", "a", Intent::Lease).await;
    fixture.wait(21).await;
    let refusal = fixture.job("api", "b", Intent::Plain).await;
    assert!(
        refusal.starts_with("green is being deployed to by a"),
        "{refusal}"
    );
    assert_eq!(fixture.job("api", "b", Intent::Lease).await, "green");
}

#[tokio::test]
async fn hotfix_does_not_wait_for_a_stop_command() {
    for (next, canary) in [("b", Some("green")), ("fix", None)] {
        let mut fixture = Fixture::with(&policy(HOME)).await;
        fixture.job("api", "a", Intent::Lease).await;
        fixture.job("api", next, Intent::Lease).await;
        fixture.job("api", "a", Intent::Abandon).await;
        let stop = signed("api", "a", RESERVE, Intent::StopLease);
        assert_eq!(
            fixture.engine.build(&stop).await.unwrap().as_deref(),
            canary
        );
    }
}

#[tokio::test]
async fn only_an_abandoned_candidate_is_taken_over() {
    let group = format!("{HOME}, group: shop");
    let manual = format!("{HOME}, ramp: manual");
    for (name, rollout, intent, beating, command, is_taken) in [
        ("its job has gone", HOME, Intent::Attended, None, None, true),
        (
            "its job was rerun",
            HOME,
            Intent::Attended,
            Some("api"),
            None,
            false,
        ),
        ("an older client", HOME, Intent::Plain, None, None, false),
        (
            "paused",
            HOME,
            Intent::Attended,
            None,
            Some(Command::Pause),
            false,
        ),
        (
            "a manual ramp",
            &manual,
            Intent::Attended,
            None,
            None,
            false,
        ),
        (
            "it needs no job without a home",
            SLOTS,
            Intent::Attended,
            None,
            None,
            false,
        ),
        (
            "a live job in its group",
            &group,
            Intent::Attended,
            Some("ui"),
            None,
            false,
        ),
        (
            "the whole group has gone",
            &group,
            Intent::Attended,
            None,
            None,
            true,
        ),
    ] {
        let mut fixture = Fixture::with(&policy(rollout)).await;
        for service in ["api", "ui"] {
            fixture.job(service, "a", Intent::Lease).await;
            fixture.job(service, "a", intent.clone()).await;
        }
        if let Some(command) = command {
            fixture.command_to("api", command).await.unwrap();
        }
        fixture.wait(21).await;
        if let Some(service) = beating {
            fixture.job(service, "a", Intent::Heartbeat).await;
        }
        fixture.job("api", "b", Intent::Lease).await;
        assert_eq!(fixture.users("api", "green").is_empty(), is_taken, "{name}");
    }
}

#[tokio::test]
async fn hotfix_raises_no_other_member_of_its_group() {
    let mut fixture = Fixture::with(&policy(&format!("{HOME}, group: shop"))).await;
    for (service, build) in [("ui", "a"), ("api", "fix")] {
        fixture.job(service, build, Intent::Lease).await;
        fixture.job(service, build, Intent::Attended).await;
    }
    fixture.judge("api", GOOD).await;
    assert_eq!(fixture.green(), [5, 2]);
    fixture.command_to("api", Command::Pause).await.unwrap();
    fixture.judge("api", GOOD).await;
    assert_eq!(fixture.green(), [5, 2]);
}

#[tokio::test]
async fn approval_binds_a_hotfix_and_keeps_its_build() {
    let policy = policy(HOME).replace("[20,", "[{ weight: 20, wait: person },");
    let mut fixture = Fixture::with(&policy).await;
    fixture.job("api", "fix", Intent::Lease).await;
    fixture.job("api", "fix", Intent::Attended).await;
    fixture.judge("api", GOOD).await;
    fixture.wait(21).await;
    assert!(
        fixture
            .job("api", "b", Intent::Lease)
            .await
            .starts_with("place 1")
    );
    assert_eq!(fixture.green(), [2, 0]);
}
