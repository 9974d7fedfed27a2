# In place of the `rollout` of envoy/demo-policy.yaml, these lines let a release take minutes.
rollout: { candidate: v2, weight: 10, steps: [10, 25, { weight: 50, wait: person }, 100], hold: 10s, within: 5m }
degrade:
  sustained: { for: 10s, latency: 400ms, slow: 0.1, errors: 0.05 }
  evidence: { judge: 2s, short: 6s, window: 10s, longest: 30s, enough: 100 }
  guards: { cooldown: 20s, max_cooldown: 1m, min_requests: 20 }
