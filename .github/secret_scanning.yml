# These folders have throw-away keys, which were made for the tests and protect nothing. .gitleaks.toml has the same list.
paths-ignore:
- certs/tests/golden/**
- machineconfig/tests/golden/**
- tests/fuzz/seeds/**
- tests/integration/released/**
- tests/simulator/data/**
- tests/simulator/recordings/**
