using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// Tests the client through which SQL, backup and administration read and write. It needs only a router, an oracle and a clock.
/// </summary>
internal sealed class StoreClientTests
{
    private TwoShards _world = null!;
    private StoreClient _client = null!;

    [SetUp]
    public async Task BeginAsync()
    {
        _world = await TwoShards.OpenAsync();
        TransactionContext context = _world.Context;
        BoundedStalenessReads nearest = new(context.Router, new NearestReadSettings
        {
            Replicas = _world,
            Timestamps = context.Timestamps,
            StartBackground = context.StartBackground,
            Track = context.Background.Track,
        });
        _client = new StoreClient(context, new NothingLocal(), nearest, "client");
    }

    [TearDown]
    public async Task EndAsync() => await _world.DisposeAsync();

    [Test]
    public async Task Reads_and_writes_span_all_shards()
    {
        byte[] x = _world.Key(1), y = _world.Key(2);
        await _client.PutAsync(x, Requests.Bytes("old"), options: null, CancellationToken.None);
        await _client.WriteAsync(new WriteBatch().Put(x, Requests.Bytes("a")).Put(y, Requests.Bytes("b")), CancellationToken.None);
        byte[]?[] values = await _client.GetManyAsync([y, x], options: null, CancellationToken.None);
        Assert.That(values.Select(Requests.Text), Is.EqualTo(new[] { "b", "a" }));

        List<string?> scanned = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in _client.ScanAsync(KeyRange.All, options: null, CancellationToken.None))
            scanned.Add(Requests.Text(entry.Value));
        Assert.That(scanned, Is.EquivalentTo(new[] { "a", "b" }));

        Assert.That(await _client.DeleteRangeAsync(KeyRange.All, CancellationToken.None), Is.EqualTo(2));
        Assert.That(await _client.GetAsync(x, options: null, CancellationToken.None), Is.Null);
    }

    [Test]
    public async Task A_conflicting_callback_is_retried_and_sees_the_conflicting_write()
    {
        byte[] key = _world.Key(1);
        int attempts = await WriteAfterAnotherAsync(key, options: null);
        Assert.That(attempts, Is.EqualTo(2));
        Assert.That(Requests.Text(await _client.GetAsync(key, options: null, CancellationToken.None)), Is.EqualTo("after another's"));
    }

    [Test]
    public void A_callback_limited_to_one_attempt_fails_with_its_conflict() => Assert.That(
        () => WriteAfterAnotherAsync(_world.Key(1), new TransactionOptions { MaxAttempts = 1 }),
        Throws.InstanceOf<TransactionConflictException>());

    // Another client writes the key while the first attempt is open.
    private async Task<int> WriteAfterAnotherAsync(byte[] key, TransactionOptions? options)
    {
        int attempts = 0;
        return await _client.RunInTransactionAsync(
            async (transaction, token) =>
            {
                byte[]? seen = await transaction.GetAsync(key, token);
                if (++attempts == 1)
                    await _client.PutAsync(key, Requests.Bytes("another's"), options: null, token);
                transaction.Put(key, Requests.Bytes($"after {Requests.Text(seen)}"));
                return attempts;
            },
            options, CancellationToken.None);
    }

    private sealed class NothingLocal : ILocalReads
    {
        public bool TryGetNow(ReadOnlySpan<byte> key, out byte[]? value)
        {
            value = null;
            return false;
        }
    }
}
