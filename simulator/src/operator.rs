//! The operator of one service. It gives the scenario's commands, and those that ombre asks for.

use ombre_engine::Intent;
use ombre_engine::testing::fixture::{Fixture, signed};
use ombre_release::builds::BuildCommand;
use ombre_release::machine::Command;

use super::pipeline::Pipeline;
use super::scenario::Service;

/// The operator looks at the pipelines and the status this often, in seconds.
const INTERVAL: u64 = 30;
const ADVICE: [(&str, Command); 2] = [("resume", Command::Resume), ("unlock", Command::Unlock)];

pub async fn run(
    service: &Service,
    controller: &mut Fixture,
    pipelines: &mut [Pipeline],
    now: u64,
) {
    for (_, command) in service.commands.iter().filter(|(at, _)| *at == now) {
        drop(controller.command_to(&service.name, *command).await);
    }
    if now.is_multiple_of(INTERVAL) {
        confirm_stable_slot(&service.name, controller).await;
        for pipeline in pipelines.iter_mut().filter(|it| it.is_waiting()) {
            free(&service.name, controller, pipeline, now).await;
        }
    }
}

pub fn is_held(service: &str, controller: &Fixture) -> bool {
    controller
        .engine
        .release(service)
        .is_some_and(|it| it.holds_the_next() && !it.is_out())
}

/// Runs the commands that a held job names. Without any, it guesses.
async fn free(service: &str, controller: &mut Fixture, pipeline: &mut Pipeline, now: u64) {
    if !is_held(service, controller) {
        return;
    }
    let text = pipeline.activity(controller);
    let mut commands = Vec::from(ADVICE);
    commands.retain(|(name, _)| text.contains(&format!("`ombre {name} {service}")));
    if commands.is_empty() {
        pipeline.trace.silent_wait.get_or_insert(now);
        commands.extend(ADVICE);
    }
    for (_, command) in commands {
        drop(controller.command_to(service, command).await);
    }
}

/// Runs the command that the status names after a loss of state.
async fn confirm_stable_slot(service: &str, controller: &mut Fixture) {
    let compiled = controller.engine.compiled().unwrap();
    if let Some(slots) = compiled.policy.slots_of(service, &compiled.slots)
        && slots.is_recovered()
    {
        let intent = Intent::Stable {
            slot: slots.stable.name,
            build: None,
        };
        let request = signed(service, "operator", BuildCommand::Undo, intent);
        controller.engine.build(&request).await.unwrap();
    }
}
