"""Reports what a restore leaves behind: outdated workers, and lost volumes and load balancers."""
