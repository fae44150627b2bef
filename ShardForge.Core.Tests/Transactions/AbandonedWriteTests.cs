using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Testing;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests that a write which was cancelled or has timed out does not overwrite a later one (R114, R115).</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class AbandonedWriteTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(30);
    private static readonly byte[] s_key = SplitShard.Key(moves: false), s_other = SplitShard.Key(moves: true);

    [Test]
    public async Task R114_Puts_of_one_key_commit_in_the_order_of_their_arrival()
    {
        await using SplitShard world = await OpenAsync();
        world.Oracle.Holds = true;
        Task<ShardResponse>[] puts = [.. Enumerable.Range(0, 3).Select(i => ExecuteAsync(world, Write(world, s_key, $"v{i}")))];
        await UntilAsync(() => world.Oracle.AskingCount == puts.Length, "all puts wait for the oracle");

        world.Oracle.Holds = false;
        for (int place = puts.Length - 1; place >= 0; place--)
            world.Oracle.AnswerOne(place);
        await Task.WhenAll(puts);

        Assert.That(await world.GetAsync(s_key), Is.EqualTo("v2"));
    }

    [Test]
    public async Task R115_A_request_that_is_held_up_on_its_way_does_not_overwrite_a_later_write_of_its_node(
        [Values("put", "delete", "compare-and-set", "append", "batch over shards")] string kind, [Values] bool isFirstMarkLost)
    {
        await using SplitShard world = await OpenAsync();
        await world.SplitAsync();
        await SendAsync(world, Write(world, s_key, "new"), CancellationToken.None);
        WriteRequest put = Write(world, s_key, "old");
        using CancellationTokenSource caller = new();
        ShardCall? held = null;
        bool losesSteps = isFirstMarkLost;
        world.OnRequest = async call =>
        {
            if (call.Request is WriteRequest { Step: WriteStep.Mark or WriteStep.Decide } && Volatile.Read(ref losesSteps))
                throw new OperationCanceledException();
            if (call.Request is not WriteRequest { Step: WriteStep.Commit or WriteStep.Prewrite } write
                || !write.Writes[0].Key.Span.SequenceEqual(s_key) || held is not null)
            {
                return;
            }

            held = call;
            await caller.CancelAsync();
            throw new OperationCanceledException(caller.Token);
        };

        Task abandoned = kind switch
        {
            "put" => SendAsync(world, put, caller.Token),
            "delete" => SendAsync(world, put with { Writes = [new(s_key, null)] }, caller.Token),
            "compare-and-set" => SendAsync(world, put with { HasCondition = true, ExpectedValue = Bytes("new") }, caller.Token),
            "append" => SendAsync(world, put with { Change = ValueChange.Append }, caller.Token),
            _ => BatchCommit.RunAsync(world.Context, [.. new KeyWrite[] { new(s_key, Bytes("old")), new(s_other, Bytes("old")) }
                .OrderBy(static write => write.Key.ToArray(), ByteOrder.Instance)], s_limit, caller.Token).AsTask(),
        };
        await Assert.ThatAsync(() => abandoned, Throws.InstanceOf<OperationCanceledException>());
        Volatile.Write(ref losesSteps, false);
        await SendAsync(world, Write(world, s_key, "new"), CancellationToken.None);
        ShardCall late = (ShardCall)held!;
        ShardResponse response = await world.Leader(late.Shard).ExecuteAsync(late, CancellationToken.None);

        Assert.That(response.Status, Is.EqualTo(ShardStatus.Conflict));
        Assert.That(await world.GetAsync(s_key), Is.EqualTo("new"));
    }

    [Test]
    public async Task R115_Writes_that_wait_for_an_abandoned_transaction_share_one_marker()
    {
        await using SplitShard world = await OpenAsync();
        using CancellationTokenSource caller = new();
        TaskCompletionSource released = new();
        int markers = 0;
        world.OnRequest = async call =>
        {
            if (call.Request is WriteRequest { Step: WriteStep.Mark })
            {
                Interlocked.Increment(ref markers);
                await released.Task;
            }
            else if (call.Request is WriteRequest { Start: not null })
            {
                await caller.CancelAsync();
                throw new OperationCanceledException(caller.Token);
            }
        };
        WriteRequest commit = Write(world, s_key, "old") with { Start = await world.Context.Timestamps.NextAsync(CancellationToken.None) };
        await Assert.ThatAsync(() => SendAsync(world, commit, caller.Token), Throws.InstanceOf<OperationCanceledException>());

        using Deadline deadline = new(s_limit, TimeProvider.System, CancellationToken.None);
        Task rangeDelete = world.Context.Router.Abandoned.SettleAsync(KeyRange.All, deadline);
        Task[] later = [.. Enumerable.Range(0, 20).Select(_ => SendAsync(world, Write(world, s_key, "new"), CancellationToken.None))];
        Assert.That(rangeDelete.IsCompleted, Is.False);
        released.SetResult();
        await Task.WhenAll([rangeDelete, .. later]);

        Assert.That(markers, Is.EqualTo(1));
    }

    [Test]
    public async Task R114_A_put_that_has_waited_for_a_lock_is_returned_to_its_sender_if_the_holder_wrote_the_key()
    {
        await using SplitShard world = await SplitShard.OpenAsync(options => options with { PessimisticLockWait = s_limit });
        Timestamp start = await world.Context.Timestamps.NextAsync(CancellationToken.None);
        WriteRequest holder = Write(world, s_key, "holder") with { Start = start }, put = Write(world, s_key, "put");
        await ExecuteAsync(world, new PessimisticLockRequest { Key = s_key, Transaction = holder.Id, Age = start, Start = start });

        Task<ShardResponse> waiting = ExecuteAsync(world, put);
        await ExecuteAsync(world, holder);

        Assert.That((await waiting).Status, Is.EqualTo(ShardStatus.PessimisticallyLocked));
        Assert.That(await world.GetAsync(s_key), Is.EqualTo("holder"));
        Assert.That((await ExecuteAsync(world, put)).Status, Is.EqualTo(ShardStatus.Ok), "a sender that still waits sends it again");
    }

    [Test]
    public async Task R22_A_refusal_after_a_lost_request_is_made_certain_by_an_abort_marker()
    {
        await using SplitShard world = await OpenAsync();
        int sent = 0;
        world.OnRequest = _ => ++sent == 1 ? throw new ShardLinkException("the link broke", mayHaveLeft: true) : Task.CompletedTask;

        ShardResponse response = await SendAsync(
            world, Write(world, s_key, "v") with { HasCondition = true, ExpectedValue = Bytes("other") }, CancellationToken.None);

        Assert.That(response.Status, Is.EqualTo(ShardStatus.ConditionFailed));
    }

    // The client gives each put 50 ms and repeats it until it succeeds, as TiKV's Java client or a retry policy does.
    [Test]
    [Category("Slow")]
    public async Task A_client_that_times_out_and_repeats_loses_no_write_while_a_node_is_paused()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        RegisterHistory history = new();
        for (int turn = 0; turn < 6; turn++)
        {
            int paused = turn % 3;
            ShardForgeCluster node = cluster[(paused + 1 + (turn / 3)) % 3];
            string[] keys = [.. Enumerable.Range(0, 32).Select(i => $"{turn}/{i}")];
            await Task.WhenAll(keys.Select(key => UntilServedAsync(() => node.PutAsync($"warm/{key}", "v").AsTask())));
            await cluster.PauseAsync(paused);
            await Task.WhenAll(keys.Select(async (key, i) =>
            {
                await Task.Delay(5 * i);
                await PutAsync(node, key, "old");
                await PutAsync(node, key, "new");
            }));
            await cluster.ResumeAsync(paused);
            foreach (string key in keys)
            {
                long start = history.Now();
                await UntilServedAsync(async () => history.Get(key, await cluster[paused].GetStringAsync(key), start));
            }
        }

        Assert.That(history.FindViolation(), Is.Null, $"seed {cluster.Seed}");

        async Task PutAsync(ShardForgeCluster node, string key, string value)
        {
            for (int attempt = 0; ; attempt++)
            {
                // Later attempts get more time, so that a slow machine finishes too.
                using CancellationTokenSource patience = new(TimeSpan.FromMilliseconds(50 << (attempt / 3)));
                long start = history.Now();
                try
                {
                    await node.PutAsync(key, value, cancellationToken: patience.Token);
                    history.Put(key, value, start, isKnown: true);
                    return;
                }
                catch (Exception error) when (attempt < 30 && error is OperationCanceledException or ShardForgeException)
                {
                    history.AbandonedPut(key, value, start);
                }
            }
        }
    }

    private static async Task<SplitShard> OpenAsync()
    {
        SplitShard world = await SplitShard.OpenAsync();
        await world.Context.Timestamps.NextAsync(CancellationToken.None);
        return world;
    }

    private static WriteRequest Write(SplitShard world, byte[] key, string value) =>
        new() { Id = world.Context.NextId(), KnownTimestamp = world.Context.Timestamps.LastKnown, Writes = [new(key, Bytes(value))] };

    private static Task<ShardResponse> ExecuteAsync(SplitShard world, ShardRequest request) =>
        world.Leader(new(1)).ExecuteAsync(new ShardCall(new(1), new Epoch(1), request), CancellationToken.None).AsTask();

    private static async Task<ShardResponse> SendAsync(SplitShard world, WriteRequest request, CancellationToken cancellationToken)
    {
        using Deadline deadline = new(s_limit, TimeProvider.System, cancellationToken);
        return await world.Context.Router.WriteAsync(request, SingleShard.Find, deadline);
    }
}
