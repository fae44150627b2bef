using ShardForge.Common;
using ShardForge.Tests.Metadata;

namespace ShardForge.Tests.Common;

internal sealed class AdmissionGateTests
{
    private const int Full = 512;
    private const long HalfOfTheBytes = 1024 * 1024;

    private static Deadline NewDeadline(TimeSpan? limit = null, CancellationToken caller = default) =>
        new(limit ?? TimeSpan.FromMinutes(1), TimeProvider.System, caller);

    [Test]
    public async Task Calls_are_admitted_in_FIFO_order()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline();
        await gate.EnterAsync(HalfOfTheBytes, deadline);
        await gate.EnterAsync(HalfOfTheBytes, deadline);
        Task first = gate.EnterAsync(HalfOfTheBytes, deadline).AsTask(), second = gate.EnterAsync(1, deadline).AsTask();
        Assert.That((first.IsCompleted, second.IsCompleted), Is.EqualTo((false, false)), "a small one does not pass a large one");
        gate.Leave(HalfOfTheBytes);
        await first;
        gate.Leave(HalfOfTheBytes);
        await second;
    }

    [Test]
    public async Task A_single_call_is_admitted_however_large_it_is()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline();
        Assert.That(gate.EnterAsync(100 * HalfOfTheBytes, deadline).IsCompletedSuccessfully);
        Task small = gate.EnterAsync(1, deadline).AsTask();
        gate.Leave(100 * HalfOfTheBytes);
        await small;
    }

    [Test]
    public async Task A_call_that_leaves_the_queue_gets_the_reason_and_blocks_no_others()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline(), shortOne = NewDeadline(TimeSpan.FromMilliseconds(1));
        await gate.EnterAsync(2 * HalfOfTheBytes, deadline);
        using CancellationTokenSource cancelled = new();
        using Deadline ofCaller = NewDeadline(caller: cancelled.Token);
        Task late = gate.EnterAsync(2 * HalfOfTheBytes, shortOne).AsTask(), left = gate.EnterAsync(2 * HalfOfTheBytes, ofCaller).AsTask(),
            patient = gate.EnterAsync(2 * HalfOfTheBytes, deadline).AsTask();
        await cancelled.CancelAsync();
        Assert.That(async () => await left, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(async () => await late, Throws.InstanceOf<OverloadedException>());
        gate.Leave(2 * HalfOfTheBytes);
        await patient;
    }

    // With tens of thousands of deadlines at once, timers come late.
    [Test]
    public async Task A_call_is_not_admitted_after_its_deadline_even_if_its_timer_has_not_fired()
    {
        using AdmissionGate gate = new();
        ScriptedTime time = new();
        using Deadline deadline = NewDeadline(), passed = new(TimeSpan.FromMinutes(1), time, CancellationToken.None);
        await gate.EnterAsync(2 * HalfOfTheBytes, deadline);
        Task late = gate.EnterAsync(2 * HalfOfTheBytes, passed).AsTask(), next = gate.EnterAsync(2 * HalfOfTheBytes, deadline).AsTask();
        time.Advance(TimeSpan.FromMinutes(2));
        gate.Leave(2 * HalfOfTheBytes);
        Assert.That(async () => await late, Throws.InstanceOf<OverloadedException>());
        await next;
    }

    [Test]
    public async Task A_call_of_a_running_transaction_goes_first_and_does_not_starve_others()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline();
        await gate.EnterAsync(2 * HalfOfTheBytes, deadline);
        Task[] beginning = [.. Enumerable.Range(0, 2).Select(_ => gate.EnterAsync(2 * HalfOfTheBytes, deadline).AsTask())];
        Task[] underWay = [.. Enumerable.Range(0, 10).Select(
            _ => gate.EnterAsync(2 * HalfOfTheBytes, deadline, isUnderWay: true).AsTask())];
        List<Task> waiting = [.. beginning, .. underWay], order = [];
        while (waiting.Count > 0)
        {
            gate.Leave(2 * HalfOfTheBytes);
            order.Add(await Task.WhenAny(waiting));
            waiting.Remove(order[^1]);
        }

        Task[] expected = [beginning[0], .. underWay[..7], beginning[1], .. underWay[7..]];
        Assert.That(order, Is.EqualTo(expected), "one turn in eight is for those that begin");
    }

    [Test]
    public async Task Stalled_calls_do_not_block_the_others_forever()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline();
        for (int i = 0; i < Full; i++)
            Assert.That(gate.EnterAsync(0, deadline).IsCompletedSuccessfully);
        await gate.EnterAsync(0, deadline);
        for (int i = 0; i < Full - 1; i++)
            Assert.That(gate.EnterAsync(0, deadline).IsCompletedSuccessfully, "those that come next find room beside them");
    }
}
