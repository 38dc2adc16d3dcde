"""What the preview says about a worker that somebody has powered off."""

from .small_clusters import WITH_POOL, started, with_pool


def test_a_scale_up_says_that_the_worker_stays_off_and_how_to_start_it():
    life = started(WITH_POOL)
    server = life.world.server_named("demo-worker-1")
    server.on = False
    life.world.sleep(100)

    run = life.up(with_pool(WITH_POOL, count=3))

    assert run.ok, run.failures
    assert not server.on
    (warning,) = {line for line in run.announced if "demo-worker-1 is down" in line}
    assert f"stays off; to start it, run `hcloud server poweron {server.id}`" in warning
