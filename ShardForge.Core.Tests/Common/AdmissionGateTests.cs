using ShardForge.Common;
using ShardForge.Tests.Metadata;

namespace ShardForge.Tests.Common;

internal sealed class AdmissionGateTests
{
    private const long HalfOfTheBytes = 1024 * 1024;

    private static Deadline NewDeadline(TimeSpan? limit = null, CancellationToken caller = default) =>
        new(limit ?? TimeSpan.FromMinutes(1), TimeProvider.System, caller);

    private static AdmissionGate NewFrozenGate()
    {
        AdmissionGate gate = new();
        gate.Freeze();
        return gate;
    }

    private static Task<AdmissionTicket> EnterAsync(
        AdmissionGate gate, long bytes, Deadline deadline, AdmissionKind kind = AdmissionKind.New) =>
        gate.EnterAsync(kind, bytes, deadline).AsTask()!;

    [Test]
    public async Task Calls_are_admitted_in_FIFO_order()
    {
        using AdmissionGate gate = NewFrozenGate();
        using Deadline deadline = NewDeadline();
        AdmissionTicket one = await EnterAsync(gate, HalfOfTheBytes, deadline), two = await EnterAsync(gate, HalfOfTheBytes / 2, deadline);
        Task first = EnterAsync(gate, HalfOfTheBytes, deadline), second = EnterAsync(gate, 5_000, deadline);
        Assert.That((first.IsCompleted, second.IsCompleted), Is.EqualTo((false, false)), "a smaller one does not pass a larger one");
        Assert.That(EnterAsync(gate, 100, deadline).IsCompletedSuccessfully, "small calls have their own lane");
        two.Dispose();
        await first;
        Assert.That(gate.Read().Waiting, Is.EqualTo(1));
        one.Dispose();
        await second;
    }

    [Test]
    public async Task A_single_call_is_admitted_however_large_it_is()
    {
        using AdmissionGate gate = NewFrozenGate();
        using Deadline deadline = NewDeadline();
        Task<AdmissionTicket> huge = EnterAsync(gate, 100 * HalfOfTheBytes, deadline), next = EnterAsync(gate, 5_000, deadline);
        Assert.That((huge.IsCompleted, next.IsCompleted), Is.EqualTo((true, false)));
        (await huge).Dispose();
        await next;
    }

    [Test]
    public async Task A_call_that_leaves_the_queue_gets_the_reason_and_blocks_no_others()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline(), shortOne = NewDeadline(TimeSpan.FromMilliseconds(1));
        using AdmissionTicket all = gate.Fill();
        using CancellationTokenSource cancelled = new();
        using Deadline ofCaller = NewDeadline(caller: cancelled.Token);
        Task late = EnterAsync(gate, 0, shortOne), left = EnterAsync(gate, 0, ofCaller), patient = EnterAsync(gate, 0, deadline);
        await cancelled.CancelAsync();
        Assert.That(async () => await left, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(async () => await late, Throws.InstanceOf<OverloadedException>());
        all.Dispose();
        await patient;
    }

    // With tens of thousands of deadlines at once, timers come late.
    [Test]
    public async Task A_call_is_not_admitted_after_its_deadline_even_if_its_timer_has_not_fired()
    {
        using AdmissionGate gate = NewFrozenGate();
        ScriptedTime time = new();
        using Deadline deadline = NewDeadline(), passed = new(TimeSpan.FromMinutes(1), time, CancellationToken.None);
        AdmissionTicket all = await EnterAsync(gate, 2 * HalfOfTheBytes, deadline);
        Task late = EnterAsync(gate, 2 * HalfOfTheBytes, passed), next = EnterAsync(gate, 2 * HalfOfTheBytes, deadline);
        time.Advance(TimeSpan.FromMinutes(2));
        all.Dispose();
        Assert.That(async () => await late, Throws.InstanceOf<OverloadedException>());
        await next;
    }

    [Test]
    public async Task A_call_of_a_running_transaction_goes_first_and_does_not_starve_others()
    {
        using AdmissionGate gate = NewFrozenGate();
        using Deadline deadline = NewDeadline();
        AdmissionTicket running = await EnterAsync(gate, 2 * HalfOfTheBytes, deadline);
        Task<AdmissionTicket>[] beginning = [.. Enumerable.Range(0, 2).Select(_ => EnterAsync(gate, 2 * HalfOfTheBytes, deadline))];
        Task<AdmissionTicket>[] underWay =
            [.. Enumerable.Range(0, 10).Select(_ => EnterAsync(gate, 2 * HalfOfTheBytes, deadline, AdmissionKind.UnderWay))];
        List<Task<AdmissionTicket>> waiting = [.. beginning, .. underWay], order = [];
        while (waiting.Count > 0)
        {
            running.Dispose();
            order.Add(await Task.WhenAny(waiting));
            waiting.Remove(order[^1]);
            running = await order[^1];
        }

        Task[] expected = [beginning[0], .. underWay[..7], beginning[1], .. underWay[7..]];
        Assert.That(order, Is.EqualTo(expected), "one turn in eight is for those that begin");
    }

    [Test]
    public async Task Stalled_calls_do_not_block_the_others_forever()
    {
        using AdmissionGate gate = new();
        using Deadline deadline = NewDeadline();
        using AdmissionTicket stalled = new(gate, int.MaxValue);
        gate.Enter(stalled, AdmissionKind.HoldsLocks, CancellationToken.None);
        await EnterAsync(gate, 0, deadline, AdmissionKind.UnderWay);
        for (int i = 1; i < AdmissionPolicy.UsualLimit; i++)
            Assert.That(EnterAsync(gate, 0, deadline).IsCompletedSuccessfully, "those that come next find room beside them");
    }

    [Test]
    public async Task Once_clients_give_up_the_newest_call_goes_first_and_old_ones_are_refused_before_their_clients_leave()
    {
        using AdmissionGate gate = new();
        using AdmissionTicket all = gate.Fill();
        using CancellationTokenSource patience = new();
        using Deadline impatient = NewDeadline(caller: patience.Token), deadline = NewDeadline();
        Task crowd = Task.WhenAll(Enumerable.Range(0, AdmissionPolicy.GiveUpsMin).Select(_ => EnterAsync(gate, 0, impatient)));
        gate.Freeze(step: TimeSpan.FromMilliseconds(800));
        await patience.CancelAsync();
        Assert.That(async () => await crowd, Throws.InstanceOf<OperationCanceledException>());

        Task[] old = [.. Enumerable.Range(0, 100).Select(_ => EnterAsync(gate, 0, deadline))];
        gate.Freeze(step: TimeSpan.FromMilliseconds(190));
        Task[] fresh = [.. Enumerable.Range(0, 100).Select(_ => EnterAsync(gate, 0, deadline))];
        all.Dispose();
        await fresh[^1];
        Assert.That(old.Select(static each => each.IsCompleted), Is.All.False);

        gate.Freeze(step: TimeSpan.FromMilliseconds(220));
        Assert.That(async () => await old[0], Throws.InstanceOf<OverloadedException>());
        Assert.That(gate.Read().IsOverloaded);
    }
}
