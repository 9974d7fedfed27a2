//! Reads and writes objects of the API server over HTTP, which takes milliseconds where `kubectl` takes a tenth of a
//! second.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::http;

/// A client of the API server with one token.
#[derive(Clone, Debug)]
pub struct Api {
    address: SocketAddr,
    token: String,
    http: reqwest::Client,
}

/// A kind of object. Those without a namespace take `""` for it.
#[derive(Clone, Copy, Debug)]
pub struct Kind<'a> {
    /// As in an object's `apiVersion`.
    pub api_version: &'a str,
    /// As in an object's `kind`.
    pub name: &'a str,
}

#[expect(missing_docs, reason = "they have Kubernetes' names")]
impl<'a> Kind<'a> {
    pub const CONFIG_MAP: Self = Self::new("v1", "ConfigMap");
    pub const DEPLOYMENT: Self = Self::new("apps/v1", "Deployment");
    pub const EVENT: Self = Self::new("events.k8s.io/v1", "Event");
    pub const NAMESPACE: Self = Self::new("v1", "Namespace");
    pub const POD: Self = Self::new("v1", "Pod");
    pub const RELEASE: Self = Self::new("ombre.dev/v1", "Release");
    pub const SECRET: Self = Self::new("v1", "Secret");
    pub const SERVICE: Self = Self::new("v1", "Service");
    pub const SERVICE_ACCOUNT: Self = Self::new("v1", "ServiceAccount");

    /// Any other kind.
    pub const fn new(api_version: &'a str, name: &'a str) -> Self {
        Self { api_version, name }
    }

    /// The path of the objects in a namespace, or of all.
    pub fn collection(self, namespace: &str) -> String {
        let root = match self.api_version.contains('/') {
            true => "apis",
            false => "api",
        };
        let scope = match namespace {
            "" => String::new(),
            _ => format!("/namespaces/{namespace}"),
        };
        let name = self.name.to_lowercase();
        let plural = match name.strip_suffix("cy") {
            Some(stem) => format!("{stem}cies"),
            None if name == "podmetrics" => "pods".to_owned(),
            None if name.ends_with('s') => format!("{name}es"),
            None => format!("{name}s"),
        };
        format!("/{root}/{}{scope}/{plural}", self.api_version)
    }

    fn path(self, namespace: &str, name: &str) -> String {
        format!("{}/{name}", self.collection(namespace))
    }
}

impl Api {
    pub(super) fn new(address: SocketAddr, authority: &str, token: &str) -> Result<Self> {
        Ok(Self {
            address,
            token: token.to_owned(),
            http: http::trusting(authority)?,
        })
    }

    /// The same client with another token.
    #[must_use]
    pub fn with_token(&self, token: &str) -> Self {
        let token = token.to_owned();
        Self {
            token,
            ..self.clone()
        }
    }

    /// Creates or updates an object by server-side apply, and returns it as stored.
    ///
    /// # Errors
    /// When the server refuses, as all methods here. The error has its message.
    pub async fn apply(&self, object: &Value) -> Result<Value> {
        let name = text(object, "/metadata/name")?;
        let path = format!("{}/{name}", collection_of(object)?);
        let query = "fieldManager=tests&force=true&fieldValidation=Strict";
        let request = self.request(Method::PATCH, &format!("{path}?{query}"));
        let request = request.header(CONTENT_TYPE, "application/apply-patch+yaml");
        send(request.json(object)).await
    }

    /// Creates an object, or asks for a review.
    pub async fn create(&self, object: &Value) -> Result<Value> {
        let request = self.request(Method::POST, &collection_of(object)?);
        send(request.json(object)).await
    }

    /// One object.
    pub async fn get(&self, kind: Kind<'_>, namespace: &str, name: &str) -> Result<Value> {
        send(self.request(Method::GET, &kind.path(namespace, name))).await
    }

    /// The objects that a label selector selects. An empty one selects all.
    pub async fn list(&self, kind: Kind<'_>, namespace: &str, labels: &str) -> Result<Vec<Value>> {
        let request = self.request(Method::GET, &kind.collection(namespace));
        let list = send(request.query(&[("labelSelector", labels)])).await?;
        Ok(items(&list, "/items").to_vec())
    }

    /// Applies a JSON merge patch. `NAME/status` patches the status.
    pub async fn patch(
        &self,
        kind: Kind<'_>,
        namespace: &str,
        name: &str,
        patch: &Value,
    ) -> Result<Value> {
        let request = self.request(Method::PATCH, &kind.path(namespace, name));
        let request = request.header(CONTENT_TYPE, "application/merge-patch+json");
        send(request.json(patch)).await
    }

    /// Deletes an object.
    pub async fn delete(&self, kind: Kind<'_>, namespace: &str, name: &str) -> Result<()> {
        send(self.request(Method::DELETE, &kind.path(namespace, name))).await?;
        Ok(())
    }

    /// Creates a namespace if it is not there.
    pub async fn namespace(&self, name: &str) -> Result<()> {
        let object =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
        self.apply(&object).await?;
        Ok(())
    }

    /// A new token of a service account that exists.
    pub async fn token(&self, namespace: &str, account: &str) -> Result<String> {
        let path = Kind::SERVICE_ACCOUNT.path(namespace, account);
        let request = self.request(Method::POST, &format!("{path}/token"));
        let answer = send(request.json(&json!({ "spec": {} }))).await?;
        Ok(text(&answer, "/status/token")?.to_owned())
    }

    /// Creates a service account with a ClusterRole in its own namespace, and returns a token of it.
    pub async fn account(&self, namespace: &str, name: &str, role: &str) -> Result<String> {
        let metadata = json!({ "name": name, "namespace": namespace });
        let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata });
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": metadata,
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
            "subjects": [{ "kind": "ServiceAccount", "name": name, "namespace": namespace }],
        });
        self.apply(&account).await?;
        self.apply(&binding).await?;
        self.token(namespace, name).await
    }

    /// Any other request, such as a watch or `/metrics`.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let url = format!("https://{}{path}", self.address);
        self.http.request(method, url).bearer_auth(&self.token)
    }
}

/// The text at a JSON pointer.
pub(super) fn text<'v>(object: &'v Value, pointer: &str) -> Result<&'v str> {
    let found = object.pointer(pointer).and_then(Value::as_str);
    found.with_context(|| format!("there is no text at `{pointer}` in {object}"))
}

/// The list at a JSON pointer. Kubernetes leaves empty lists out.
pub(super) fn items<'v>(object: &'v Value, pointer: &str) -> &'v [Value] {
    let found = object.pointer(pointer).and_then(Value::as_array);
    found.map_or(&[], Vec::as_slice)
}

fn collection_of(object: &Value) -> Result<String> {
    let kind = Kind::new(text(object, "/apiVersion")?, text(object, "/kind")?);
    Ok(kind.collection(text(object, "/metadata/namespace").unwrap_or_default()))
}

async fn send(request: RequestBuilder) -> Result<Value> {
    let answer = request.send().await?;
    let (status, path) = (answer.status(), answer.url().path().to_owned());
    let body = answer.text().await?;
    ensure!(status.is_success(), "{path}: {status}: {body}");
    Ok(serde_json::from_str(&body)?)
}
