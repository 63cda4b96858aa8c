# Add this to the ConfigMap argocd-cm. If it has the key already, append the entry to its text.
#
# While an applied object is Progressing or Suspended, a sync with PruneLast neither prunes nor ends. Machines would get half of the commit, and
# its revert would wait. So work in progress is Healthy, and only requests, which do not belong in Git, have those two states.
data:
  resource.customizations: |
    ichor.maesh.dev/*:
      health.lua: |
        local function among(value, list)
          for _, item in ipairs(list) do
            if item == value then return true end
          end
          return false
        end
        local isRequest = among(obj.kind, {"TalosOperation", "MachineReclaim", "TalosAccessRequest"})
        local status = obj.status or {}
        if status.conditions == nil or status.observedGeneration ~= obj.metadata.generation then
          return {status = isRequest and "Progressing" or "Healthy", message = "Ichor has not processed this spec yet"}
        end
        local holds, reasons, reason, message = {}, {}, nil, ""
        for _, condition in ipairs(status.conditions) do
          holds[condition.type] = condition.status == "True"
          reasons[condition.reason] = true
          local text = condition.reason .. ": " .. (condition.message or "")
          if among(condition.type, {"Ready", "Complete"}) then
            reason, message = condition.reason, text
          elseif holds[condition.type] and among(condition.type, {"ChangeFailed", "RolloutBlocked"}) then
            return {status = "Degraded", message = text}
          end
        end
        local isSick = holds.Healthy == false and not reasons.DownForOperation
        local isPaused = holds.Paused or obj.spec.paused or obj.spec.suspend
        local isWaiting = among(reason, {
          "Waiting", "ChangePending", "OutsideMaintenanceWindow", "ClusterTransitioning", "ClusterLockHeld", "HealthCheckFailed"})
        -- A machine may fail its health check during these steps.
        local isWorking = among(reason, {
          "Installing", "AwaitingControlPlane", "AwaitingBootstrap", "Bootstrapping", "Joining", "Draining", "Rebooting",
          "TryingNetwork", "TryingAPIServer", "TryingKubelet", "OperationInProgress", "AwaitingEtcd"})
        local health = "Degraded"
        if holds.Ready or holds.Complete then
          health = "Healthy"
        elseif isRequest then
          health = (isPaused and "Suspended") or (holds.Stalled and "Degraded") or "Progressing"
        elseif reasons.MachineOff or (among(reason, {"Paused", "Suspended"}) and not isSick) then
          health = "Healthy"
        elseif not holds.Stalled and (isWorking or (isWaiting and not isSick)) then
          health = "Healthy"
        end
        return {status = health, message = message}
