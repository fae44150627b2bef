using Microsoft.Extensions.Time.Testing;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Replication;

/// <summary>Tests the queue of retries after a conflict, and the wait-for graph, on a frozen clock.</summary>
internal sealed class RetryQueueTests
{
    private readonly FakeTimeProvider _time = new();

    private RetryQueue NewTable(int admissionsMax = 100) => new(_time, admissionsMax, TaskCreationOptions.None);

    private static OperationId Id(int number) => new(0, (ulong)number);

    [Test]
    public void All_keys_of_an_admission_are_granted_together_and_exclusively()
    {
        RetryQueue table = NewTable();
        Admission first = table.Enter(Id(1), [1, 2])!, second = table.Enter(Id(2), [2, 3])!, third = table.Enter(Id(3), [3, 4])!;
        Assert.That(
            (first.IsGranted, second.IsGranted, third.IsGranted), Is.EqualTo((true, false, true)),
            "the second waits and holds nothing meanwhile");
        table.End(Id(3));
        Assert.That(second.IsGranted, Is.False);
        table.End(Id(1));
        Assert.That(second.Granted.IsCompleted);
        table.End(Id(2));
        Assert.That(table.Count, Is.Zero);
    }

    [Test]
    public void A_waiter_is_overtaken_only_a_bounded_number_of_times()
    {
        RetryQueue table = NewTable();
        table.Enter(Id(1), [1]);
        Admission patient = table.Enter(Id(2), [1, 2])!;
        int passed = 0;
        for (int i = 3; i < 50; i++)
        {
            _time.Advance(TimeSpan.FromMilliseconds(10));
            table.Enter(Id(1), [1]);
            table.Enter(Id(2), [1, 2]);
            if (!table.Enter(Id(i), [2])!.IsGranted)
                break;
            passed++;
            table.End(Id(i));
        }

        Assert.That(passed, Is.InRange(1, 20));
        table.End(Id(1));
        Assert.That(patient.IsGranted, "its admission comes before theirs");
    }

    [Test]
    public void A_silent_client_loses_its_admission_and_its_queue_position()
    {
        RetryQueue table = NewTable();
        table.Enter(Id(1), [1]);
        Admission gone = table.Enter(Id(2), [1])!;
        table.Leave(gone);
        _time.Advance(TimeSpan.FromSeconds(2));
        Admission third = table.Enter(Id(3), [1])!;
        Assert.That(third.IsGranted);
        Assert.That(table.Count, Is.EqualTo(1));

        // The admission is granted to a client that never returns for it.
        Admission left = table.Enter(Id(4), [1])!;
        table.Leave(left);
        table.End(Id(3));
        Assert.That(left.IsGranted);
        _time.Advance(TimeSpan.FromMilliseconds(300));
        Assert.That(table.Enter(Id(5), [1])!.IsGranted);
    }

    // Thousands of waiters poll four times a second, so the cost of a poll must not grow with the waiters for other keys.
    [Test]
    public void Thousands_of_waiters_for_a_few_keys_are_admitted_in_FIFO_order()
    {
        const int CallCount = 20_000, KeyCount = 100;
        RetryQueue table = NewTable(CallCount);
        Admission[] admissions = new Admission[CallCount];
        for (int round = 0; round < 4; round++)
        {
            for (int i = 0; i < CallCount; i++)
                admissions[i] = table.Enter(Id(i), [(ulong)(i % KeyCount)])!;
            _time.Advance(TimeSpan.FromMilliseconds(200));
        }

        for (int i = 0; i < CallCount; i++)
        {
            Assert.That(admissions[i].IsGranted && (i + KeyCount >= CallCount || !admissions[i + KeyCount].IsGranted));
            table.End(Id(i));
        }

        Assert.That(table.Count, Is.Zero);
    }

    [Test]
    public void A_wider_key_set_queues_again_and_admissions_are_bounded()
    {
        RetryQueue table = NewTable(admissionsMax: 2);
        table.Enter(Id(1), [1]);
        table.Enter(Id(2), [2]);
        Assert.That(table.Enter(Id(3), [3]), Is.Null);
        Assert.That(table.Enter(Id(1), [1, 2])!.IsGranted, Is.False);
        table.End(Id(2));
        Assert.That(table.Enter(Id(1), [1, 2])!.IsGranted);
        table.End(Id(9));
    }

    [Test]
    public async Task A_waiting_admission_request_is_answered_after_a_while_and_keeps_its_position()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        TimeSpan wait = shard.Leader.Options.AdmissionWait;
        Assert.That((await AskAsync(1)).Status, Is.EqualTo(ShardStatus.Ok));
        Task<ShardResponse> second = AskAsync(2);
        shard.Time.Advance(wait - TimeSpan.FromMilliseconds(1));
        Assert.That(second.IsCompleted, Is.False);
        shard.Time.Advance(TimeSpan.FromMilliseconds(1));
        await TestData.UntilAsync(() => second.IsCompleted, "its answer");
        Assert.That((await second).Status, Is.EqualTo(ShardStatus.Waiting));

        // A request that arrives between two polls still queues behind the waiter, and a finished attempt wakes the next one immediately.
        Task<ShardResponse> third = AskAsync(3);
        second = AskAsync(2);
        await AskAsync(1, isOver: true);
        Assert.That((await second).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(third.IsCompleted, Is.False);
        await AskAsync(2, isOver: true);
        Assert.That((await third).Status, Is.EqualTo(ShardStatus.Ok));

        Task<ShardResponse> AskAsync(int call, bool isOver = false) =>
            shard.Leader.ExecuteAsync(
                new AdmissionRequest { Call = Id(call), Keys = [7], IsOver = isOver }, CancellationToken.None).AsTask();
    }

    [Test]
    public void R20_The_youngest_transaction_of_a_wait_cycle_is_the_only_deadlock_victim()
    {
        WaitGraph graph = new(_time, edgesMax: 100);
        for (int round = 0; round < 5; round++)
        {
            Assert.That(graph.Wait(Id(1), new(10), Id(2), [1]), Is.Null);
            Assert.That(graph.Wait(Id(2), new(30), Id(3), [2]), Is.Null);
            Assert.That(graph.Wait(Id(4), new(40), Id(1), [4]), Is.Null, "it leads into the chain, and is the youngest of all");
        }

        string? cycle = null;
        for (int round = 0; round < 3 && cycle is null; round++)
        {
            Assert.That(graph.Wait(Id(3), new(20), Id(1), [3]), Is.Null, "older than another of the circle");
            Assert.That(graph.Wait(Id(1), new(10), Id(2), [1]), Is.Null);
            Assert.That(graph.Wait(Id(4), new(40), Id(1), [4]), Is.Null, "not on the circle");
            cycle = graph.Wait(Id(2), new(30), Id(3), [2]);
        }

        Assert.That(cycle, Does.Contain("at key 01 ").And.Contain("at key 02 ").And.Contain("at key 03 ").And.Not.Contain("at key 04 "));
        Assert.That(graph.Wait(Id(3), new(20), Id(1), [3]), Is.Null);
    }

    [Test]
    public void R20_A_wait_whose_end_was_not_heard_makes_no_deadlock([Values] bool isReportLate)
    {
        // 1 has waited for 2 and then got the lock. Its last report, or the news that the wait is over, is held up.
        WaitGraph graph = new(_time, edgesMax: 100);
        if (isReportLate)
            graph.Wait(Id(2), new(30), Id(1), [1]);
        graph.Wait(Id(1), new(10), Id(2), [1]);
        for (int round = 0; round < 5; round++)
            Assert.That(graph.Wait(Id(2), new(30), Id(1), [1]), Is.Null);
    }

    [Test]
    public void A_wait_edge_that_is_not_refreshed_is_not_part_of_a_cycle()
    {
        WaitGraph graph = new(_time, edgesMax: 2);
        graph.Wait(Id(1), new(10), Id(2), [1]);
        _time.Advance(TimeSpan.FromSeconds(2));
        for (int round = 0; round < 5; round++)
            Assert.That(graph.Wait(Id(2), new(30), Id(1), [2]), Is.Null);
        graph.Wait(Id(3), new(10), Id(2), [1]);
        Assert.That(graph.Count, Is.EqualTo(2), "the old one has made room");
        graph.End(Id(2));
        graph.End(Id(3));
        Assert.That(graph.Count, Is.Zero);
    }
}
