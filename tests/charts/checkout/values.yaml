image: shop:1
port: 80
config: plain
drain: 1s
deadline: 600
rollout: { weight: 50, steps: [50, 75, 100], hold: 1s }
# The changes that the template declares.
expect: ""
# One pod for each node.
spread: false
# The Release changes with each upgrade.
stamped: false
# ombre only routes to the Service, and leaves the Deployment alone.
plain: false
# Half of the users test the candidate.
experiment: false
