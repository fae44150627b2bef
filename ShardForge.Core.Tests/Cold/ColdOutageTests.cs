using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ScriptedColdStore;

namespace ShardForge.Tests.Cold;

/// <summary>Tests which answers of an object store count as an outage, and which as corruption.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ColdOutageTests
{
    private readonly ScriptedColdStore _store = new();

    [Test]
    public async Task One_failure_is_retried_and_two_begin_an_outage_that_a_refused_read_ends_with_its_probe()
    {
        ColdStub stub = _store.Add("node/a", 1);
        ColdObjects objects = _store.Connect();
        _store.Before = () => _store.Reads.Count == 1 ? FailAsync() : Task.CompletedTask;
        await objects.FetchAsync(stub, 0, 5);
        Assert.That((objects.ErrorCount, objects.FetchedBytes, objects.Outage is null), Is.EqualTo((1L, (long)Chunk, true)));

        _store.Before = FailAsync;
        for (int round = 0; round < 3; round++)
            await Assert.ThatAsync(() => objects.FetchAsync(stub, 0, 1), Throws.InstanceOf<ObjectStoreUnavailableException>());
        Assert.That((_store.Reads.Count, objects.Outage), Is.EqualTo((4, "refused")));

        _store.Before = static () => Task.CompletedTask;
        await HealthWaits.EventuallyAsync(async () =>
        {
            Task fetch = objects.FetchAsync(stub, 0, 1);
            await fetch.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return fetch.IsCompletedSuccessfully;
        }, "the store is read again");
    }

    [Test]
    public async Task A_store_that_ignores_its_token_is_asked_once_and_then_has_one_probe_at_a_time()
    {
        ColdStub stub = _store.Add("node/a", 1);
        ColdObjects objects = new(_store, CancellationToken.None) { ReadTimeout = TimeSpan.FromMilliseconds(50) };
        TaskCompletionSource answer = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _store.Before = () => answer.Task;
        await Assert.ThatAsync(() => objects.FetchAsync(stub, 0, 1), Throws.InstanceOf<ObjectStoreUnavailableException>());
        Assert.That(_store.Reads, Has.Count.LessThan(2));

        Task probe = objects.ProbeAsync("node/");
        await Task.Delay(300);
        Assert.That(objects.ProbeAsync("node/") == probe || probe.IsCompleted);
        answer.SetResult();
        await probe;
    }

    [Test]
    public async Task A_read_that_is_cancelled_or_stopped_is_no_outage([Values] bool isStopped)
    {
        ColdStub stub = _store.Add("node/a", 1);
        using CancellationTokenSource end = new();
        ColdObjects objects = _store.Connect(isStopped ? end.Token : default);
        TaskCompletionSource answer = new();
        _store.Before = () => answer.Task;
        Task fetch = objects.FetchAsync(stub, 0, 1, isStopped ? default : end.Token);
        await end.CancelAsync();
        await Assert.ThatAsync(
            () => fetch, Throws.InstanceOf(isStopped ? typeof(ObjectStoreUnavailableException) : typeof(OperationCanceledException)));
        Assert.That((objects.ErrorCount, objects.Outage is null), Is.EqualTo((0L, true)));
    }

    [Test]
    public async Task A_damaged_object_is_read_twice_before_it_counts_as_corrupt([Values("missing", "short", "changed")] string damage)
    {
        ColdStub stub = _store.Add("node/a", 3);
        _store.Add("node/b", 1);
        ColdObjects objects = _store.Connect();
        if (damage == "missing")
            await _store.DeleteAsync(stub.Name, default);
        else if (damage == "short")
            _store.Objects[stub.Name] = _store.Objects[stub.Name][..^1];
        else
            _store.Objects[stub.Name][^1] ^= 1;

        await Assert.ThatAsync(() => objects.FetchAsync(stub, 1, 2),
            Throws.InstanceOf<CorruptionException>().With.Property("Offset").EqualTo(damage == "changed" ? 2 * Chunk : Chunk));
        Assert.That((_store.Reads.Count, objects.ErrorCount, objects.Outage is null), Is.EqualTo((2, 2L, true)));
        if (damage != "changed")
            await Assert.ThatAsync(() => objects.CheckAsync(stub, default), Throws.InstanceOf<CorruptionException>());
    }

    [Test]
    [Category("Slow")]
    public async Task A_store_without_any_object_of_the_node_is_down_until_it_has_one()
    {
        ColdStub stub = _store.Add("node/a", 1);
        _store.Add("other/a", 1);
        _store.Objects.TryRemove(stub.Name, out byte[]? bytes);
        ColdObjects objects = _store.Connect();
        objects.NoteObject("other/a");
        await Assert.ThatAsync(() => objects.FetchAsync(stub, 0, 1), Throws.InstanceOf<ObjectStoreUnavailableException>());

        _store.Before = FailAsync;
        await ProbeUntilAsync(() => objects.Outage == "refused");
        _store.Before = static () => Task.CompletedTask;
        await ProbeUntilAsync(() => objects.Outage != "refused");
        Assert.That(objects.Outage, Does.Contain("none of the objects"));
        _store.Objects[stub.Name] = bytes!;
        await ProbeUntilAsync(() => objects.Outage is null);

        Task ProbeUntilAsync(Func<bool> condition) => HealthWaits.EventuallyAsync(async () =>
        {
            await objects.ProbeAsync("node/");
            return condition();
        }, "a probe sees the change");
    }

    private static Task FailAsync() => Task.FromException(new IOException("refused"));
}
