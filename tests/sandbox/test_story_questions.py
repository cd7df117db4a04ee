"""The questions of Learn's stories."""

import pytest

from consensus.sandbox.stories import Story, one_value_stories, sharding_stories, stories


@pytest.mark.parametrize(
    "story", [*one_value_stories(), *stories(), *sharding_stories()], ids=lambda story: story.name
)
def test_a_story_asks_something_and_each_choice_has_its_own_reason(story: Story) -> None:
    assert story.questions and story.answers
    for question in story.questions.values():
        assert question.answer in range(len(question.choices))
        assert len(set(question.why) - {""}) == len(question.choices) > 1
