"""
Benchmarks that compare Oxide with a baseline, as ratios within one run.

They are not part of the tests, because they are slow and need an idle machine.
"""
