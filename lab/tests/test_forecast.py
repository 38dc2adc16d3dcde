"""The estimate of how far the builds are, and of the time left."""

import re

import pytest

from lab.tools.catalog import catalog
from lab.tools.forecast import PACKAGES, Forecast

COLD_BUILD = [392, 866, 1219, 1544, 1789, 2017, 2301, 2613, 2998, 3286, 3531, 3754, 4018, 4406]
"""The compiled packages of `tools`, every 30 s of a real build on two cores."""
COLD_SECONDS = 506
"""The duration of all builds of that installation."""


@pytest.fixture
def clock(monkeypatch):
    now = [0.0]
    monkeypatch.setattr("lab.tools.forecast.time.monotonic", lambda: now[0])
    return now


@pytest.mark.parametrize("slowness", [0.5, 1, 3])
def test_the_time_left_follows_the_speed_of_the_machine(clock, slowness):
    forecast = Forecast(PACKAGES)
    for index, compiled in enumerate([0, *COLD_BUILD]):
        clock[0] = 30 * index * slowness
        text = forecast.update("tools", compiled)
        if index >= 5:
            real_minutes = (COLD_SECONDS * slowness - clock[0]) / 60
            minutes = int(re.search(r"about (\d+) min left", text)[1])
            assert minutes == pytest.approx(real_minutes, rel=0.2, abs=1)


def test_the_percentage_grows_across_builds_and_stays_below_100(clock):
    forecast = Forecast(PACKAGES)
    first = forecast.update("tools", 0)
    texts = []
    for tool, packages in {**PACKAGES, "tools": 4480}.items():
        texts += [forecast.update(tool, count) for count in (0, packages // 2, packages + 20)]
        forecast.finish(tool)

    shares = [int(text.split()[0]) for text in texts]
    assert first == "0 % of the build (0 of about 5070 packages), about 9 min left"
    assert shares == sorted(shares)
    assert re.fullmatch("99 % .* less than a minute left", texts[-1])


def test_downloaded_tools_do_not_count(clock):
    forecast = Forecast(PACKAGES)
    for tool in PACKAGES.keys() - {"lab-programs"}:
        forecast.finish(tool)

    assert forecast.update("lab-programs", 780).startswith("50 % of the build (780 of about 1560 ")


def test_the_forecast_covers_the_tools_of_the_first_installation():
    assert set(PACKAGES) == {tool.name for tool in catalog() if not tool.on_demand}
    assert Forecast(["helm"]).update("helm", 7) == "7 packages compiled"
