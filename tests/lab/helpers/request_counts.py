"""Counts the requests that Hetzner gets, by method and path."""

from collections import Counter

from lab import api
from tests.lab.helpers.stacks import Stack


def request_counts(stack: Stack) -> Counter[str]:
    return Counter(api.call(stack.lab, "GET", "/_lab/requests")["requests"])


def requests_without_changes(stack: Stack) -> Counter[str]:
    api.reset_request_counts(stack.lab)
    assert stack.up().changes == {}
    requests = request_counts(stack)
    print(requests)
    return requests
