//! What a principal with some services sees of an answer about all of them.

use ombre_access::Principal;
use ombre_kubernetes::names::Key;
use ombre_language::decisions::Compiled;
use ombre_language::problem::Problem;

use crate::api::errors::ApiError;

/// What the scope of a principal allows, and hides.
pub(crate) trait Scoped {
    /// Refuses a service that the principal has no role for.
    fn check_service(&self, service: &str) -> Result<(), ApiError>;

    /// Refuses a principal that does not have its role for all services.
    fn check_all_services(&self) -> Result<(), ApiError>;

    /// Whether it may know of a policy file. The name of a Release's document belongs to its namespace.
    fn sees(&self, file: &str) -> bool;

    /// Problems of policy files, which can quote any service. A principal of some services sees only that there are some.
    fn problems<'p>(&self, problems: impl IntoIterator<Item = &'p Problem>) -> Vec<Problem>;

    /// The overrides without an effect that the principal may see.
    fn without_effect(&self, decided: &Compiled) -> Vec<Problem>;
}

impl Scoped for Principal {
    fn check_service(&self, service: &str) -> Result<(), ApiError> {
        if self.services.contain(service) {
            return Ok(());
        }
        let Self { name, services, .. } = self;
        Err(ApiError::forbidden(format!(
            "`{name}` has access only to {services}, not to `{service}`"
        )))
    }

    fn check_all_services(&self) -> Result<(), ApiError> {
        if self.services.are_all() {
            return Ok(());
        }
        let Self { name, services, .. } = self;
        Err(ApiError::forbidden(format!(
            "this requires access to all services, and `{name}` has access only to {services}"
        )))
    }

    fn sees(&self, file: &str) -> bool {
        Key::of_document(file).is_none_or(|key| self.services.contain(&key.service()))
    }

    fn problems<'p>(&self, problems: impl IntoIterator<Item = &'p Problem>) -> Vec<Problem> {
        let all = self.services.are_all();
        let problems = problems.into_iter().filter(|it| self.sees(&it.file));
        let is_own = |problem: &Problem| Key::of_document(&problem.file).is_some();
        let problems = problems.map(|problem| match all || is_own(problem) {
            true => problem.clone(),
            false => Problem::of_file(
                &problem.file,
                "only principals with access to all services can see this problem",
            ),
        });
        problems.collect()
    }

    fn without_effect(&self, decided: &Compiled) -> Vec<Problem> {
        let problems = decided.without_effect.iter().filter(|problem| {
            let service = service_of(problem, decided);
            let is_own = service.is_some_and(|service| self.services.contain(service));
            is_own || self.services.are_all()
        });
        problems.cloned().collect()
    }
}

/// The service in the path `services.<service>.<field>`. A name can have dots, and can begin with another one.
pub(in crate::api) fn service_of<'d>(problem: &Problem, decided: &'d Compiled) -> Option<&'d str> {
    let path = problem.path.strip_prefix("services.")?;
    let services = decided.decisions.services.keys().map(String::as_str);
    let named = services.filter(|service| {
        let rest = path.strip_prefix(service);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    });
    named.max_by_key(|service| service.len())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ombre_access::{Role, ServicePatterns};
    use ombre_language::decisions::{Decisions, ServiceDecisions};

    use super::*;

    #[test]
    fn problems_of_other_services_are_left_out() {
        let services =
            ["shop", "shop.eu"].map(|name| (name.to_owned(), ServiceDecisions::default()));
        let paths = [
            "services.shop.frozen.v9",
            "services.shop.eu.frozen.v9",
            "services.gone",
        ];
        let problems = paths.map(|path| Problem {
            path: path.to_owned(),
            ..Problem::of_file("overrides", "has no effect")
        });
        let decided = Compiled {
            decisions: Decisions {
                services: BTreeMap::from(services),
            },
            without_effect: problems.to_vec(),
            ..Compiled::default()
        };
        for (services, expected) in [
            ("shop", &paths[..1]),
            ("shop.eu", &paths[1..2]),
            ("gone", &[]),
            ("*", &paths),
        ] {
            let principal = Principal {
                name: "ann".to_owned(),
                role: Role::Viewer,
                services: ServicePatterns::new(vec![services.to_owned()]),
            };
            let seen = principal.without_effect(&decided);
            let seen: Vec<&str> = seen.iter().map(|problem| problem.path.as_str()).collect();
            assert_eq!(seen, expected, "{services}");
        }
    }
}
