using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the linearizability checker itself: it must reject incorrect histories and accept correct ones.</summary>
public sealed class RegisterHistoryTests
{
    [Test]
    public void A_stale_read_is_detected()
    {
        RegisterHistory history = new();
        history.Put("k", "1", history.Now(), isKnown: true);
        history.Put("k", "2", history.Now(), isKnown: true);
        history.Get("k", "1", history.Now());

        Assert.That(history.FindViolation(), Is.Not.Null);
    }

    [Test]
    public void A_lost_write_is_detected()
    {
        RegisterHistory history = new();
        history.Put("k", "1", history.Now(), isKnown: true);
        history.Get("k", null, history.Now());

        Assert.That(history.FindViolation(), Is.Not.Null);
    }

    [Test]
    public void Two_winners_of_one_compare_and_set_are_detected()
    {
        RegisterHistory history = new();
        history.Put("k", "1", history.Now(), isKnown: true);
        history.CompareAndSet("k", "1", "2", history.Now(), succeeded: true);
        history.CompareAndSet("k", "1", "3", history.Now(), succeeded: true);

        Assert.That(history.FindViolation(), Is.Not.Null);
    }

    [Test]
    public void A_write_with_unknown_outcome_may_take_effect_late_or_never_but_only_once()
    {
        RegisterHistory late = new(), twice = new();
        late.Put("k", "1", late.Now(), isKnown: true);
        late.Put("k", "2", late.Now(), isKnown: false);
        late.Get("k", "1", late.Now());
        late.Get("k", "2", late.Now());
        twice.Put("k", "2", twice.Now(), isKnown: false);
        twice.Put("k", "1", twice.Now(), isKnown: true);
        twice.Get("k", "2", twice.Now());
        twice.Put("k", "3", twice.Now(), isKnown: true);
        twice.Get("k", "2", twice.Now());

        Assert.That(late.FindViolation(), Is.Null);
        Assert.That(twice.FindViolation(), Is.Not.Null);
    }

    [Test]
    public void An_abandoned_write_may_take_effect_late_but_not_after_a_later_write([Values] bool isOverwritten)
    {
        RegisterHistory history = new();
        history.AbandonedPut("k", "1", history.Now());
        history.Get("k", null, history.Now());
        if (isOverwritten)
            history.Put("k", "2", history.Now(), isKnown: true);
        history.Get("k", "1", history.Now());

        Assert.That(history.FindViolation(), isOverwritten ? Is.Not.Null : Is.Null);
    }

    [Test]
    public void Overlapping_operations_may_be_linearized_in_either_order()
    {
        RegisterHistory history = new();
        long first = history.Now(), second = history.Now();
        history.Get("k", null, second);
        history.Put("k", "1", first, isKnown: true);
        history.Get("k", "1", history.Now());

        Assert.That(history.FindViolation(), Is.Null);
    }
}
