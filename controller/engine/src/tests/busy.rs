//! More commands than the loop can carry out.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn endless_commands_do_not_hold_up_the_tick() {
    let Fixture {
        engine,
        handle,
        dir: _dir,
        ..
    } = Fixture::new().await;
    let mut ticks = handle.events.subscribe_recording();
    let (stop, stopping) = watch::channel(false);
    let work = tokio::spawn(engine.work(stopping));
    let mut clients = JoinSet::new();
    for _ in 0..16 {
        let handle = handle.clone();
        clients.spawn(async move {
            for command in [Command::Pause, Command::Resume].iter().cycle() {
                let request = CommandRequest {
                    command: *command,
                    actor: "ann".to_owned(),
                    reason: "because".to_owned(),
                    expected: Expected::default(),
                    gate: None,
                    key: None,
                };
                // Half of them are refused.
                let _ = handle.command("shop".to_owned(), request).await;
            }
        });
    }
    for _ in 0..3 {
        let tick = async {
            loop {
                // An error says that older lines were missed.
                let line = ticks.recv().await;
                if line.is_ok_and(|line| line.data.get("tick").is_some()) {
                    return;
                }
            }
        };
        timeout(Duration::from_secs(20), tick).await.unwrap();
    }
    clients.shutdown().await;
    stop.send_replace(true);
    work.await.unwrap();
}
