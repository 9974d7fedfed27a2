-- Argo CD's health check for a Deployment: the value of `resource.customizations.health.apps_Deployment` in `argocd-cm`.
-- It replaces the built-in one, for which a Deployment that ombre has paused is Suspended and never ends its sync wave.
local status, replicas = obj.status or {}, obj.spec.replicas or 1
local annotations = obj.metadata.annotations or {}
local pause, stall = annotations["ombre.dev/paused"], annotations["ombre.dev/stalled"]

if obj.spec.paused and not pause then
  return { status = "Suspended", message = "the Deployment is paused" }
end
if (status.observedGeneration or 0) < obj.metadata.generation then
  return { status = "Progressing", message = "waiting for the Deployment controller" }
end
-- Argo CD applies no further commit while a sync waits for a Progressing or Suspended resource.
if obj.spec.paused and stall then
  return { status = "Degraded", message = stall .. ": see the status of the Release" }
end
for _, condition in ipairs(status.conditions or {}) do
  if condition.reason == "ProgressDeadlineExceeded" then
    return { status = "Degraded", message = condition.message }
  end
end
local updated = status.updatedReplicas or 0
if updated < replicas or updated < (status.replicas or 0) or (status.availableReplicas or 0) < updated then
  return { status = "Progressing", message = pause or "waiting for the rollout" }
end
return { status = "Healthy", message = "all pods run the template" }
