"""
The `RotationPass` resource, which runs last in each `pulumi up` of a CA rotation.

A rotation has three steps, called passes, and each pass takes one `pulumi up`. The resource records
that the current pass is finished, and tells the user what to do next.
"""

from dataclasses import replace

from oxide_components.cluster.rotation.end_of_pass import (
    RotationPassProps,
    finish_pass,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource


class RotationPassLifeCycle(LifeCycle[RotationPassProps]):
    """
    Reports the progress of a CA rotation at the end of every run, until the rotation is complete.
    """

    logs_own_diff = True

    def diff(self, olds: RotationPassProps, news: RotationPassProps) -> bool:
        return news.run.is_update and (not olds.is_complete or olds.stage != news.stage)

    def create(self, props: RotationPassProps) -> RotationPassProps:
        if props.stage == str(props.first_generation) == str(props.generation):
            # The cluster was created with these CAs, so there is nothing to rotate.
            return replace(props, is_complete=True)
        return finish_pass(props, is_repeated=False)

    def update(self, olds: RotationPassProps, news: RotationPassProps) -> RotationPassProps:
        return finish_pass(news, is_repeated=olds.stage == news.stage)


class RotationPass(Resource[RotationPassProps], life_cycle=RotationPassLifeCycle):
    """
    A resource that runs after one of the three steps (passes) of a CA rotation has been applied to
    the stack. It records the step as finished, and tells the user how to continue.
    """
