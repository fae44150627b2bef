using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Tests.Routing;

public sealed class RouterTests
{
    private static readonly byte[] s_key = [1, 2, 3];

    [Test]
    public async Task A_redirect_is_followed_at_once_and_remembered()
    {
        FakeCluster cluster = new();
        cluster.OnSend = (node, _) => node == "n3" ? FakeCluster.Ok() : FakeCluster.NotLeader("n3");

        await cluster.PutAsync();
        await cluster.PutAsync();

        Assert.That(cluster.Asked, Is.EqualTo(new[] { "n2", "n3", "n3" }));
    }

    [Test]
    public async Task R270_A_validation_that_holds_system_rows_gives_up_on_a_lock_that_stays()
    {
        FakeCluster cluster = new();
        LockRecord met = new()
        {
            Transaction = new OperationId(2, 1),
            Start = new Timestamp(7),
            MinimumCommit = default,
            Primary = s_key,
        };
        cluster.OnSend = (_, _) => new ShardResponse { Status = ShardStatus.Locked, Lock = met, LockedKey = s_key };

        TransactionConflictException? conflict = await Assert.ThrowsAsync<TransactionConflictException>(() => cluster.ValidateAsync(new()
        {
            Transaction = new OperationId(1, 1),
            Start = new Timestamp(5),
            Age = new Timestamp(5),
            Commit = new Timestamp(9),
            ReadKeys = [s_key],
            HoldsSystemRows = true,
        }));

        Assert.That(conflict!.Message, Does.Contain("locked by a commit that is not decided"));
    }

    [Test]
    public async Task An_unsent_request_goes_to_another_replica_as_a_first_attempt()
    {
        FakeCluster cluster = new();
        cluster.OnSend = (node, _) => node == "n2" ? throw new ShardLinkException("down", mayHaveLeft: false) : FakeCluster.Ok();

        await cluster.PutAsync();

        Assert.That(cluster.Writes.Select(static write => write.IsRetry), Is.All.False);
    }

    [Test]
    public async Task A_write_in_doubt_is_retried_with_the_same_id()
    {
        FakeCluster cluster = new();
        int calls = 0;
        cluster.OnSend = (_, _) => ++calls == 1 ? throw new ShardLinkException("link lost", mayHaveLeft: true) : FakeCluster.Ok();

        await cluster.PutAsync();

        Assert.Multiple(() =>
        {
            Assert.That(cluster.Writes, Has.Count.EqualTo(2));
            Assert.That(cluster.Writes[1].Id, Is.EqualTo(cluster.Writes[0].Id));
            Assert.That(cluster.Writes[1].IsRetry, Is.True);
        });
    }

    [Test]
    public async Task R22_A_negative_response_after_an_attempt_in_doubt_is_an_unknown_outcome(
        [Values((int)ShardStatus.ConditionFailed, (int)ShardStatus.Conflict, (int)ShardStatus.TooOld)] int status)
    {
        FakeCluster cluster = new();
        int calls = 0;
        cluster.OnSend = (_, _) => ++calls == 1
            ? throw new ShardLinkException("link lost", mayHaveLeft: true)
            : new ShardResponse { Status = (ShardStatus)status };

        await Assert.ThrowsAsync<OutcomeUnknownException>(cluster.PutAsync);
    }

    [Test]
    public async Task R18_A_first_attempt_from_before_the_horizon_starts_over()
    {
        FakeCluster cluster = new();
        cluster.OnSend = (_, request) => ((WriteRequest)request.Request).KnownTimestamp == new Timestamp(7) ? FakeCluster.Ok()
            : new ShardResponse { Status = ShardStatus.TooOld, Timestamp = new Timestamp(7) };

        ShardResponse response = await cluster.PutAsync();

        Assert.That(response.Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(cluster.Writes.Select(static write => write.IsRetry), Is.All.False);
    }

    [Test]
    public async Task A_failed_condition_with_no_attempt_in_doubt_is_a_definite_result()
    {
        FakeCluster cluster = new() { OnSend = static (_, _) => new ShardResponse { Status = ShardStatus.ConditionFailed } };

        ShardResponse response = await cluster.PutAsync();

        Assert.That(response.Status, Is.EqualTo(ShardStatus.ConditionFailed));
    }

    [Test]
    public async Task A_write_that_no_replica_accepted_fails_as_unavailable_at_the_deadline()
    {
        FakeCluster cluster = new() { Limit = TimeSpan.FromMilliseconds(50), OnSend = static (_, _) => FakeCluster.NotLeader(null) };

        ShardUnavailableException? error = await Assert.ThrowsAsync<ShardUnavailableException>(cluster.PutAsync);

        Assert.That(error!.IsTransient, Is.True);
    }

    [Test]
    public async Task A_write_that_may_have_been_sent_has_an_unknown_outcome_at_the_deadline()
    {
        FakeTimeProvider time = new();
        FakeCluster cluster = new() { Time = time };
        cluster.OnSend = (_, _) =>
        {
            time.Advance(cluster.Limit);
            throw new ShardLinkException("no answer", mayHaveLeft: true);
        };

        OutcomeUnknownException? error = await Assert.ThrowsAsync<OutcomeUnknownException>(cluster.PutAsync);

        Assert.That(error!.IsTransient, Is.False);
    }

    [Test]
    public async Task An_unanswered_read_fails_as_unavailable_at_the_deadline()
    {
        FakeCluster cluster = new()
        {
            Limit = TimeSpan.FromMilliseconds(50),
            OnSend = static (_, _) => throw new ShardLinkException("no answer", mayHaveLeft: true),
        };

        await Assert.ThrowsAsync<ShardUnavailableException>(cluster.GetAsync);
    }

    [Test]
    public async Task Cancellation_by_the_caller_throws_its_own_error()
    {
        using CancellationTokenSource source = new();
        FakeCluster cluster = new() { Token = source.Token };
        cluster.OnSend = (_, _) =>
        {
            source.Cancel();
            return FakeCluster.NotLeader(null);
        };

        OperationCanceledException? error = await Assert.ThrowsAsync<OperationCanceledException>(cluster.PutAsync);

        Assert.That(error!.CancellationToken, Is.EqualTo(source.Token));
    }

    [Test]
    public async Task A_conflict_is_an_error_that_says_nothing_was_written()
    {
        FakeCluster cluster = new() { OnSend = static (_, _) => new ShardResponse { Status = ShardStatus.Conflict } };

        TransactionConflictException? error = await Assert.ThrowsAsync<TransactionConflictException>(cluster.PutAsync);

        Assert.That(error!.Message, Does.Contain("Nothing was written"));
    }

    [Test]
    public async Task An_unresponsive_node_is_tried_last()
    {
        FakeCluster cluster = new() { Time = new FakeTimeProvider() };    // the pause does not end by itself
        cluster.OnSend = (node, _) => node == "n2"
            ? throw new ShardLinkException("down", mayHaveLeft: false) : node == "n3" ? FakeCluster.Ok()
            : FakeCluster.NotLeader(null);
        await cluster.PutAsync();
        cluster.Forget();
        cluster.Asked.Clear();

        await cluster.PutAsync();

        Assert.That(cluster.Asked, Does.Not.Contain("n2"));
    }

    [Test]
    public async Task A_wrong_epoch_makes_the_router_fetch_a_newer_map()
    {
        FakeCluster cluster = new();
        cluster.OnSend = (_, request) =>
            request.Epoch == new Epoch(2) ? FakeCluster.Ok() : new ShardResponse { Status = ShardStatus.WrongShard, Epoch = new Epoch(2) };
        cluster.NextMap = FakeCluster.MapOf(version: 2, epoch: 2);

        await cluster.PutAsync();

        Assert.That(cluster.LastEpoch, Is.EqualTo(new Epoch(2)));
    }

    [Test]
    public async Task A_one_way_message_goes_once_to_the_known_leader_and_its_loss_is_no_error()
    {
        FakeCluster cluster = new();
        await cluster.PostAsync();
        Assert.That(cluster.Asked, Is.Empty, "nobody is known to lead");

        await cluster.PutAsync();
        cluster.OnSend = static (_, _) => throw new ShardLinkException("link lost", mayHaveLeft: true);
        await cluster.PostAsync();
        Assert.That(cluster.Asked, Is.EqualTo(new[] { "n2", "n2" }));
    }

    // Without a synchronization context, the calls run on the thread that advances the clock.
    [Test]
    public Task Many_calls_that_find_no_leader_share_one_rate_of_retries() => Task.Run(async () =>
    {
        FakeTimeProvider time = new();
        FakeCluster cluster = new() { Time = time, OnSend = static (_, _) => FakeCluster.NotLeader(hint: null) };
        Task<ShardResponse>[] calls = [.. Enumerable.Range(0, 320).Select(_ => cluster.GetAsync())];
        CountRequests(seconds: 3);

        // Each call by itself would ask three nodes twenty times a second.
        Assert.That(CountRequests(seconds: 5), Is.LessThan(2 * 16 * 60 * 5));
        cluster.OnSend = static (_, _) => FakeCluster.Ok();
        CountRequests(seconds: 3);
        await Task.WhenAll(calls).WaitAsync(TimeSpan.FromMinutes(1));

        int CountRequests(int seconds)
        {
            cluster.Asked.Clear();
            for (int step = 0; step < 20 * seconds; step++)
                time.Advance(TimeSpan.FromMilliseconds(50));
            return cluster.Asked.Count;
        }
    });

    private sealed class FakeCluster : IShardMapSource, ILocalReplicas, IShardLink
    {
        private ulong _id;
        private Router? _router;

        public ShardMap? Current { get; private set; } = MapOf(version: 1, epoch: 1);

        public ShardMap? NextMap { get; set; }

        public TimeSpan Limit { get; init; } = TimeSpan.FromSeconds(30);

        public CancellationToken Token { get; init; }

        public TimeProvider Time { get; init; } = TimeProvider.System;

        public Func<string, ShardCall, ShardResponse> OnSend { get; set; } = static (_, _) => Ok();

        public List<string> Asked { get; } = [];

        public List<WriteRequest> Writes { get; } = [];

        public Epoch LastEpoch { get; private set; }

        public static ShardMap MapOf(ulong version, ulong epoch) =>
            new(version, PartitionRule.WholeKey, [new ShardRoute(new ShardId(1), SlotRange.All, new Epoch(epoch), ["n2", "n3", "n4"])]);

        public static ShardResponse Ok() => new() { Status = ShardStatus.Ok };

        public static ShardResponse NotLeader(string? hint) => new() { Status = ShardStatus.NotLeader, LeaderNode = hint };

        public void Forget() => _router!.ForgetLeaders();

        public async Task<ShardResponse> PutAsync()
        {
            WriteRequest request = new()
            {
                Id = new OperationId(1, ++_id),
                KnownTimestamp = default,
                Writes = [new KeyWrite(s_key, new byte[] { 1 })],
            };
            using Deadline deadline = new(Limit, Time, Token);
            return await Router().WriteAsync(request, static (write, map) => map.Find(write.Writes[0].Key.Span), deadline);
        }

        public async Task<ShardResponse> GetAsync()
        {
            using Deadline deadline = new(Limit, Time, Token);
            return await Router().ReadAsync(
                new GetRequest { Key = s_key }, static (get, map) => map.Find(get.Key.Span), deadline);
        }

        public async Task<ShardResponse> ValidateAsync(ValidateRequest request)
        {
            using Deadline deadline = new(Limit, Time, Token);
            return await Router().ReadAsync(request, static (_, map) => map.Find(s_key), deadline);
        }

        public Task PostAsync() => Router().PostAsync(new PingRequest(), s_key, CancellationToken.None);

        public ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken)
        {
            if (NextMap is null)
                return new(new TaskCompletionSource<ShardMap>().Task.WaitAsync(cancellationToken));
            Current = NextMap;
            return new(NextMap);
        }

        public IShardReplica? Find(ShardId shard) => null;

        public ValueTask<ShardResponse> SendAsync(
            string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout, CancellationToken cancellationToken)
        {
            Asked.Add(nodeId);
            LastEpoch = call.Epoch;
            if (call.Request is WriteRequest write)
                Writes.Add(write);
            return new(OnSend(nodeId, call));
        }

        private Router Router() => _router ??= new Router(new RouterOptions
        {
            NodeId = "n1",
            Maps = this,
            Replicas = this,
            Link = this,
            TimeProvider = Time,
            NextRandom = static () => 0.5,
        });
    }
}
