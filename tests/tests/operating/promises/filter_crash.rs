//! The filter's VM dies again and again in a real Envoy: over xDS each death costs one request, and the next VM has the
//! policy from its configuration, without the controller.

use std::path::Path;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::Setup;
use tokio::time::{Duration, sleep};
use walrus::ir::{BinaryOp, Value};
use walrus::{ConstExpr, FunctionBuilder, Module, ValType};

use crate::operating::promises::shop;

/// A VM dies with this request of its own.
pub(crate) const DEADLY: i32 = 40;
/// Requests on each worker.
const REQUESTS: usize = 400;

/// Writes the filter with a trap in it: the callback for requests counts them, and dies at [`DEADLY`].
pub(crate) fn write_mortal_filter(path: &Path) -> Result<()> {
    const CALLBACK: &str = "proxy_on_request_headers";
    let mut module = Module::from_file(binaries::wasm()?)?;
    let callback = module.exports.get_func(CALLBACK)?;
    let kind = module.types.get(module.funcs.get(callback).ty()).clone();
    let start = ConstExpr::Value(Value::I32(0));
    let count = module.globals.add_local(ValType::I32, true, false, start);
    let arguments: Vec<_> = kind
        .params()
        .iter()
        .map(|kind| module.locals.add(*kind))
        .collect();
    let mut counting = FunctionBuilder::new(&mut module.types, kind.params(), kind.results());
    let mut body = counting.func_body();
    body.global_get(count)
        .i32_const(1)
        .binop(BinaryOp::I32Add)
        .global_set(count)
        .global_get(count)
        .i32_const(DEADLY)
        .binop(BinaryOp::I32Eq)
        .if_else(
            None,
            |dies| {
                dies.unreachable();
            },
            |_| {},
        );
    for argument in &arguments {
        body.local_get(*argument);
    }
    body.call(callback);
    let counting = counting.finish(arguments, &mut module.funcs);
    module.exports.remove(CALLBACK)?;
    module.exports.add(CALLBACK, counting);
    module.emit_wasm_file(path)
}

#[tokio::test]
async fn crashed_filter_costs_one_request_and_keeps_the_policy() -> Result<()> {
    // Without its policy the filter would send everything to v1, Envoy's default.
    Setup::new(&shop("v2", ""))
        .feed(Feed::Sotw)
        .run(async |stack| {
            let mortal = stack.dir().join("mortal.wasm");
            write_mortal_filter(&mortal)?;
            stack.envoy.kill()?;
            stack
                .controller
                .change_argument("--xds-wasm", &mortal.to_string_lossy())?;
            stack.controller.restart()?;
            stack.controller.healthy().await?;
            stack.envoy.restart()?;
            stack.envoy.ready().await?;
            stack.in_force().await?;
            stack.controller.kill()?;

            let page = Ask::get("/shop/a");
            let (mut served, mut lost) = (0, 0);
            for mut worker in stack.envoy.worker_connections().await? {
                let mut after_loss = false;
                for _ in 0..REQUESTS {
                    let answer = worker.ask(&page).await?;
                    if answer.status == 503 {
                        ensure!(!after_loss, "a crash cost two requests");
                        lost += 1;
                    } else {
                        let version = answer.echo()?.version;
                        ensure!(version == "v2", "without the policy: {}", answer.seen());
                        served += 1;
                    }
                    after_loss = answer.status == 503;
                    // Envoy makes a new VM 20 ms after the last one at the earliest.
                    sleep(Duration::from_millis(2)).await;
                }
            }
            println!("{served} served, {lost} lost");
            let deaths = 2 * REQUESTS / usize::try_from(DEADLY)?;
            ensure!((deaths - 2..=deaths + 2).contains(&lost), "{lost} lost");
            eventually(LONG, "Envoy counts the new VMs", async || {
                let reloads = stack.envoy.sum(r"^wasm\..*vm_reload_success$").await?;
                ensure!(reloads + 2 >= lost as u64, "{reloads} of {lost}");
                Ok(())
            })
            .await
        })
        .await
}
