using NUnit.Framework;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests the value and the timestamp that a pessimistic lock returns during concurrent writes.</summary>
internal sealed class PessimisticLockReadTests
{
    [Test]
    public async Task R20_A_lock_returns_the_latest_version_at_its_timestamp_whenever_another_write_arrives([Range(1, 6)] int writesAtLook)
    {
        HookedSource? source = null;
        await using ScriptedShard shard = await ScriptedShard.OpenAsync(
            configure: options => options.NodeId == "n1" ? options with { Timestamps = source = new(options.Timestamps) } : options);
        await WriteAsync("old");
        source!.Arm(writesAtLook, () => _ = WriteAsync("new"));

        ShardResponse locked = await shard.Leader.ExecuteAsync(
            new PessimisticLockRequest { Transaction = NewId(), Age = default, Key = Bytes("k"), Start = default, MayMove = true }, CancellationToken.None);
        source.Arm(0, static () => { });
        await shard.Oracle.CreateSource().NextAsync(CancellationToken.None);
        ShardResponse read = await shard.Leader.ExecuteAsync(Get("k", at: locked.Timestamp.Value), CancellationToken.None);

        Assert.That(locked.Status, Is.EqualTo(ShardStatus.Ok), locked.Message);
        Assert.That(Text(read.Value), Is.EqualTo(Text(locked.Value)), $"as of {locked.Timestamp}");

        Task<ShardResponse> WriteAsync(string value) => shard.Leader.ExecuteAsync(Put("k", value), CancellationToken.None).AsTask();
    }

    [Test]
    public async Task R20_A_lock_is_not_granted_immediately_while_a_write_of_its_key_is_in_flight()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        await shard.Leader.ExecuteAsync(Put("k", "old"), CancellationToken.None);
        shard.Group.HoldsCommits = true;
        Task<ShardResponse> writing = shard.Leader.ExecuteAsync(Put("k", "new"), CancellationToken.None).AsTask();
        PessimisticLockRequest request = new() { Transaction = NewId(), Age = default, Key = Bytes("k"), Start = default, MayMove = true };

        Assert.That(shard.Leader.TryLockNow(request, default), Is.Null);
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
        await writing;
        Assert.That(Text(shard.Leader.TryLockNow(request, default)?.Value), Is.EqualTo("new"));
        Assert.That(shard.Leader.PessimisticLockCount, Is.EqualTo(1));
    }

    [Test]
    public async Task A_put_granted_the_lock_between_two_attempts_leaves_no_lock_behind()
    {
        await using ScriptedShard shard = await ScriptedShard
            .OpenAsync(configure: static options =>
            options with { TimeProvider = TimeProvider.System, PessimisticLockWait = TimeSpan.FromMilliseconds(20) });
        OperationId holder = NewId();
        await shard.Leader.ExecuteAsync(
            new PessimisticLockRequest { Transaction = holder, Age = default, Key = Bytes("k"), Start = default, MayMove = true },
            CancellationToken.None);
        ShardRequest put = Put("k", "new");
        Assert.That((await shard.Leader.ExecuteAsync(put, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.PessimisticallyLocked));
        await shard.Leader.ExecuteAsync(
            new TransactionRequest { Question = TransactionRequestKind.Release, Transaction = holder, Keys = [Bytes("k")] },
                CancellationToken.None);
        Assert.That(shard.Leader.PessimisticLockCount, Is.EqualTo(1), "it has the key");
        Assert.That((await shard.Leader.ExecuteAsync(put, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(shard.Leader.PessimisticLockCount, Is.Zero);
    }

    // The log refuses entries while it is full, and during a leadership transfer.
    [Test]
    public async Task R20_A_commit_that_the_log_refuses_keeps_its_locks_until_it_is_repeated()
    {
        await using ScriptedShard shard = await ScriptedShard.OpenAsync();
        PessimisticLockRequest holder = new() { Transaction = NewId(), Age = default, Key = Bytes("k"), Start = default, MayMove = true };
        PessimisticLockRequest next = holder with { Transaction = NewId() };
        Timestamp start = (await shard.Leader.ExecuteAsync(holder, CancellationToken.None)).Timestamp;
        WriteRequest commit = Put("guarded", "new") with { Id = holder.Transaction, Start = start };

        shard.Group[shard.Leader.Options.Replica].RefusesProposals = true;
        Assert.That((await shard.Leader.ExecuteAsync(commit, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.NotLeader));
        Assert.That(shard.Leader.TryLockNow(next, default), Is.Null, "the next holder would miss the commit");

        shard.Group[shard.Leader.Options.Replica].RefusesProposals = false;
        Assert.That((await shard.Leader.ExecuteAsync(commit, CancellationToken.None)).Status, Is.EqualTo(ShardStatus.Ok));
        Assert.That(shard.Leader.TryLockNow(next, default), Is.Not.Null);
    }

    /// <summary>A timestamp source that runs a hook on its n-th use.</summary>
    private sealed class HookedSource(ITimestampSource inner) : ITimestampSource
    {
        private int _left;
        private Action? _then;

        public Timestamp LastKnown
        {
            get
            {
                Look();
                return inner.LastKnown;
            }
        }

        public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken) => inner.NextAsync(cancellationToken);

        public void Arm(int look, Action then)
        {
            _left = look;
            _then = then;
        }

        private void Look()
        {
            if (_left > 0 && --_left == 0)
                _then!();
        }
    }
}
