//! Commits while the stable pods are ready, and fail their users.

mod long {
    use std::time::Instant;

    use anyhow::{Result, ensure};
    use ombre_tests::poll::eventually;
    use ombre_tests::release::LONG;
    use ombre_tests::standing::Clients;
    use ombre_tests::upstream::Faults;

    use crate::kubernetes::gitops::{DESCRIBE, Repository, Tool};
    use crate::kubernetes::team::CHECKOUT;

    /// By this schedule, only a fix gets all users while a test waits.
    const SLOW: &str = "s/within: 20s, watch: 1s/within: 5m, watch: 20s/";

    /// v1 has these faults, and the next tag has just been committed.
    async fn incident(faults: Faults, tag: &str) -> Result<(Repository, Clients)> {
        let repository = Repository::start(Tool::Kubectl, true).await?;
        let clients = repository
            .team
            .begin_incident("checkout:v1", faults)
            .await?;
        repository.commit(tag, SLOW).await?;
        Ok((repository, clients))
    }

    fn failing(fail: f64) -> Faults {
        Faults {
            fail,
            ..Faults::default()
        }
    }

    async fn are_served_by(clients: &Clients, image: &str) -> Result<()> {
        let start = Instant::now();
        eventually(LONG, &format!("{image} has all users"), async || {
            let exchanges = clients.since(start);
            let run = exchanges.iter().rev().take_while(|it| it.is_from(image));
            ensure!(run.count() >= 100);
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn fix_hurries_past_pods_that_hang() -> Result<()> {
        let (repository, clients) = incident(
            Faults {
                hang: 1.0,
                ..Faults::default()
            },
            "v2",
        )
        .await?;
        are_served_by(&clients, "checkout:v2").await?;
        repository.rests_on("v2").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn outage_that_has_passed_excuses_no_broken_build() -> Result<()> {
        let (repository, clients) = incident(failing(1.0), "v2").await?;
        are_served_by(&clients, "checkout:v2").await?;
        let team = &repository.team;
        team.kubelet.set_faults("checkout:v1", failing(0.0)).await;
        team.kubelet.set_faults("checkout:v2", failing(0.15)).await;
        team.shop.shows(CHECKOUT, "FailedBack FailedBack").await?;
        team.shop.serves_only("checkout:v1").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn next_commit_leaves_users_with_the_fix() -> Result<()> {
        let (repository, clients) = incident(failing(1.0), "v2").await?;
        are_served_by(&clients, "checkout:v2").await?;
        let committed = Instant::now();
        repository.commit("v3", "s/within: 5m/within: 60s/").await?;
        repository.team.prints(DESCRIBE, "keeps its users").await?;
        repository.rests_on("v3").await?;
        ensure!(
            !clients
                .since(committed)
                .iter()
                .any(|it| it.is_from("checkout:v1"))
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn shared_fault_frees_the_sync_and_fails_no_build() -> Result<()> {
        let (repository, _clients) = incident(failing(1.0), "broken").await?;
        repository.stalls("Progressing Undecided").await?;
        let kubelet = &repository.team.kubelet;
        kubelet.set_faults("checkout:broken", failing(0.0)).await;
        repository
            .team
            .shop
            .shows(CHECKOUT, "Promoted Promoted")
            .await?;
        // The Deployment's new pods start with the fault of their image.
        repository
            .team
            .shop
            .shows(CHECKOUT, "Finishing StableFailing")
            .await?;
        kubelet.set_faults("checkout:broken", failing(0.0)).await;
        repository.rests_on("broken").await
    }
}
