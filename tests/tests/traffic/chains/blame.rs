//! The alerts of a chain name the service that is down, and not its callers.

use ombre_tests::upstream::Faults;

use super::*;

/// The policy of `ombre init --canary`, as it is.
const UNCHANGED: &str = "{}";

#[tokio::test(flavor = "multi_thread")]
async fn blame_stays_where_the_fault_is() -> Result<()> {
    GatewaySettings::new(declare("outage", UNCHANGED).map(ServiceSettings::ignoring_latency))
        .run(async |gateway| {
            callers_name_the_service_that_is_down(Chain::connect(gateway, "outage")?).await
        })
        .await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn cycle_blames_only_the_service_that_is_down() -> Result<()> {
        let [frontend, orders, payments] = declare("outage", UNCHANGED);
        GatewaySettings::new([frontend.with("behind: [outage-payments]"), orders, payments])
            .run(async |gateway| {
                let chain = Chain::connect(gateway, "outage")?;
                callers_name_the_service_that_is_down(chain).await?;
                let status = gateway.ombre("status").await?;
                ensure!(!status.contains("no context"), status);
                let alerts = chain.alerts(chain.payments).await?;
                ensure!(
                    alerts.iter().all(|it| !it.contains("depends on")),
                    "{alerts:?}"
                );
                Ok(())
            })
            .await
    }
}

async fn first_alerts(chain: Chain<'_>, service: &Service) -> Result<Vec<String>> {
    in_time(&format!("{} has an alert", service.name), async || {
        let alerts = chain.alerts(service).await?;
        ensure!(!alerts.is_empty());
        Ok(alerts)
    })
    .await
}

async fn callers_name_the_service_that_is_down(chain: Chain<'_>) -> Result<()> {
    let _users = chain.clients(chain.read(), 10);
    chain.status_says(chain.payments, "serving").await?;
    chain.payments.stable.set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    first_alerts(chain, chain.payments).await?;
    for caller in [chain.frontend, chain.orders] {
        for alert in first_alerts(chain, caller).await? {
            ensure!(
                alert.contains("fix outage-payments first") && !alert.contains("undo"),
                alert
            );
        }
    }
    Ok(())
}
