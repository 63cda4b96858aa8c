# Add this to the ConfigMap argocd-cm. If it has the key already, append the entry to its text.
data:
  resource.customizations: |
    ichor.maesh.dev/*:
      health.lua: |
        local status = obj.status or {}
        if status.conditions == nil or status.observedGeneration ~= obj.metadata.generation then
          return {status = "Progressing", message = "Ichor has not processed this spec yet"}
        end
        local holds, reasons, message, failure = {}, {}, "", nil
        for _, condition in ipairs(status.conditions) do
          holds[condition.type] = condition.status == "True"
          reasons[condition.reason] = true
          local text = condition.reason .. ": " .. (condition.message or "")
          if condition.type == "Ready" or condition.type == "Complete" then
            message = text
          elseif holds[condition.type] and (condition.type == "ChangeFailed" or condition.type == "RolloutBlocked") then
            failure = text
          end
        end
        if failure ~= nil then
          return {status = "Degraded", message = failure}
        end
        if reasons.ChangePending then
          return {status = "Progressing", message = "a change waits for the rest of its commit, or for its turn"}
        end
        local health = "Progressing"
        if holds.Ready or holds.Complete or reasons.MachineOff or (reasons.OutsideMaintenanceWindow and holds.Healthy ~= false) then
          health = "Healthy"
        elseif holds.Paused or obj.spec.paused or obj.spec.suspend then
          health = "Suspended"
        elseif holds.Stalled or reasons.RenderFailed or reasons.DryRunFailed or reasons.Failed or reasons.SizeDiffers then
          health = "Degraded"
        end
        return {status = health, message = message}
