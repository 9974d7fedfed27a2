-- Argo CD's health check for a Release: the value of `resource.customizations.health.ombre.dev_Release` in `argocd-cm`.
local HEALTH = { Ready = "Healthy", Reconciling = "Progressing", Stalled = "Degraded" }

local status = obj.status or {}
if status.observedGeneration == obj.metadata.generation then
  for _, condition in ipairs(status.conditions or {}) do
    if condition.status == "True" and HEALTH[condition.type] then
      -- The sync must end, so that a fix can be applied.
      if condition.reason == "Undecided" then
        return { status = "Degraded", message = condition.message }
      end
      -- A workload that rests below 100% waits for an operator.
      local waits = condition.reason == "AtShare" and obj.spec.workload
      return { status = waits and "Suspended" or HEALTH[condition.type], message = condition.message }
    end
  end
end
return { status = "Progressing", message = "waiting for the controller" }
