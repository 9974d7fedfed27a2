//! The way of each request: from its client through an Envoy to an upstream, and back.

use std::iter::from_fn;

use ombre_store::Change;

use super::{World, site_of};
use crate::application::Response;
use crate::host::{EPOCH, Host};
use crate::request::Request;
use crate::scenario::{Setup, Slot};
use crate::trace::Exchange;

impl World<'_> {
    pub(super) fn send_requests(&mut self) {
        for site in 0..self.sites.len() {
            for mut request in self.sites[site].clients.requests(self.now) {
                request.envoy = self.balancer.within(0..self.envoys.len() as u64) as usize;
                let headers = self.sites[site].clients.headers(&mut request);
                self.send(site, request, headers);
            }
        }
    }

    /// A member's request that fails over is part of its front's trace.
    fn send(
        &mut self,
        site: usize,
        request: Request,
        headers: Vec<(&'static str, String)>,
    ) -> Response {
        let service = self.sites[site].service;
        let host = self.envoys[request.envoy].route(self.plan.snapshot(), headers, request.sent_ms);
        if let Some(status) = host.refusal.get() {
            let second = self.sites[site].seconds.last_mut().unwrap();
            second.exchanges.push(Exchange::refused(request, status));
            return Response::status(status);
        }
        let callee = service.callee.as_ref();
        let callee = callee.map(|name| self.call(name, request, &host));
        let serving = site_of(&mut self.sites, &host.cluster.borrow());
        let seen = if serving.service.name == service.name {
            request
        } else {
            request.failed_over()
        };
        let (envoy, upstreams) = (&mut self.envoys[request.envoy], &mut serving.upstreams);
        let (exchange, response) = envoy.forward(host, service, seen, upstreams, callee.as_ref());
        serving.seconds.last_mut().unwrap().exchanges.push(exchange);
        if self.scenario.setup == Setup::SyncLog {
            serving.changes.extend(change_of(&exchange));
        }
        if exchange.is_lost() {
            let clients = &mut self.sites[site].clients;
            clients.fail(request, self.now + exchange.latency_ms);
        }
        response
    }

    /// Makes the call of an upstream that forwards nothing but `baggage`.
    fn call(&mut self, callee: &str, request: Request, caller: &Host) -> Response {
        let received = caller.upstream_headers();
        let forwarded = [":method", ":path", "baggage"]
            .into_iter()
            .filter_map(|name| {
                let (_, value) = received.iter().find(|it| it.0 == name)?;
                Some((name, value.clone()))
            });
        let mut headers = vec![(":authority", callee.to_owned())];
        headers.extend(forwarded);
        let site = self.sites.iter().position(|it| it.service.name == callee);
        self.send(site.unwrap(), request, headers)
    }

    pub(super) fn end_requests(&mut self) {
        let now = self.now;
        for stream in self
            .envoys
            .iter_mut()
            .flat_map(|envoy| from_fn(move || envoy.end_next(now)))
        {
            for cookie in stream.host.set_cookies.take() {
                let clients = &mut site_of(&mut self.sites, &stream.service).clients;
                clients.keep_cookie(stream.client, &cookie);
            }
        }
    }
}

/// What a slot posts to the sync log for a request.
fn change_of(exchange: &Exchange) -> Option<Change> {
    let Exchange { request, slot, .. } = exchange;
    let is_write = request.method() == "POST" && !exchange.is_lost() && *slot != Slot::V2;
    is_write.then(|| Change {
        src_ver: slot.name().to_owned(),
        dst_ver: slot.other().name().to_owned(),
        pk: format!("{:?}", request.client),
        payload: request.path.into(),
        ts: EPOCH + request.sent_ms,
    })
}
