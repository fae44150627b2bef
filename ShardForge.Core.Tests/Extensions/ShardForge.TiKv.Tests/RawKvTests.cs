using ShardForge.TiKv.Protocol;
using static ShardForge.Tests.TiKv.RawClient;

namespace ShardForge.Tests.TiKv;

/// <summary>What each RawKV command means, for each client.</summary>
[TestFixture(Language.Go)]
[TestFixture(Language.Rust)]
[TestFixture(Language.Java)]
public sealed class RawKvTests(Language language)
{
    private const ulong Day = 86_400;

    private static readonly string[] s_letters = ["a", "b", "c", "d", "e"];

    private GatewayHost _host = null!;
    private RawClient _client = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _host = await new GatewayHost().StartAsync();

    [OneTimeTearDown]
    public async Task StopAsync() => await _host.DisposeAsync();

    [SetUp]
    public async Task ConnectAsync()
    {
        await _host.Node.DeleteRangeAsync(KeyRange.All);
        _client = await RawClient.ConnectAsync(language, _host.Url);
    }

    [TearDown]
    public void Disconnect() => _client.Dispose();

    [Test]
    public async Task Keys_are_the_ordinary_keys_of_the_cluster()
    {
        await _client.PutAsync("theirs", "1");
        await _host.Node.PutAsync("ours", "2");
        Assert.That(await _host.Node.GetStringAsync("theirs"), Is.EqualTo("1"));
        Assert.That(await _client.GetAsync("ours"), Is.EqualTo("2"));
        await _client.DeleteAsync("ours");
        await _client.DeleteAsync("never written");
        Assert.That(await _client.GetAsync("ours"), Is.Null);
        Assert.That(await _host.Node.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(1));
    }

    [Test]
    public async Task An_empty_key_and_an_empty_value_differ_from_absent_ones()
    {
        Assert.That(await _client.GetAsync(""), Is.Null);
        Assert.That(await _client.SwapAsync("", "", "x"), Is.EqualTo((false, (string?)null)));
        Assert.That(await _client.SwapAsync("", null, ""), Is.EqualTo((true, (string?)null)));
        Assert.That(await _client.SwapAsync("", null, "x"), Is.EqualTo((false, "")));
        Assert.That(await _client.GetAsync(""), Is.Empty);
        Assert.That(await _client.GetTtlAsync(""), Is.Zero);
        Assert.That(await _client.BatchGetAsync("", "absent"), Is.EqualTo(new[] { "=" }));
    }

    [Test]
    public async Task Batches_span_shards_and_leave_out_absent_keys()
    {
        string[] keys = [.. Enumerable.Range(100, 400).Select(static number => $"k{number}")];
        await _client.BatchPutAsync(keys);
        await _client.BatchDeleteAsync(keys[1..^200]);
        string[] left = [keys[0], .. keys[^200..]];
        Assert.That(await _client.BatchGetAsync(keys), Is.EqualTo(left.Select(static key => $"{key}={key.ToUpperInvariant()}")));
    }

    [Test]
    public async Task A_scan_includes_its_lower_bound_and_excludes_its_upper_bound_in_both_directions()
    {
        await _client.BatchPutAsync(s_letters);
        Assert.That(await _client.ScanAsync("b", "e", 10), Is.EqualTo(new[] { "b=B", "c=C", "d=D" }));
        Assert.That(await _client.ScanAsync("b", "e", 10, isReverse: true), Is.EqualTo(new[] { "d=D", "c=C", "b=B" }));
        Assert.That(await _client.ScanAsync("", "c", 10, isReverse: true), Is.EqualTo(new[] { "b=B", "a=A" }));
        Assert.That(await _client.ScanAsync("c", "", 2, isKeyOnly: true), Is.EqualTo(new[] { "c=", "d=" }));
        Assert.That(await _client.ScanAsync("a", "z", 1, isReverse: true), Is.EqualTo(new[] { "e=E" }));
        Assert.That(await _client.ScanAsync("d", "b", 10), Is.Empty);
    }

    [Test]
    public async Task A_batch_scan_limits_each_range_and_ends_an_open_range_at_the_next()
    {
        await _client.BatchPutAsync(s_letters);
        Assert.That(await _client.BatchScanAsync(2, isReverse: false, ("a", ""), ("b", "")), Is.EqualTo(new[] { "a=A", "b=B", "c=C" }));
        Assert.That(await _client.BatchScanAsync(2, isReverse: true, ("z", "c"), ("b", "")), Is.EqualTo(new[] { "e=E", "d=D", "a=A" }));
        Assert.That(() => _client.BatchScanAsync(2, isReverse: false, ("c", "a")), Throws.Exception.Message.Contains("does not end after"));
    }

    [Test]
    public async Task A_range_is_deleted_up_to_its_end_or_to_the_last_key()
    {
        await _client.BatchPutAsync(s_letters);
        await _client.DeleteRangeAsync("a", "c");
        await _client.DeleteRangeAsync("d", "");
        Assert.That(await _client.ScanAsync("", "z", 10), Is.EqualTo(new[] { "c=C" }));
    }

    [Test]
    public async Task Every_kind_of_write_sets_a_ttl()
    {
        await _client.PutAsync("put", "1", Day);
        await _client.SwapAsync("swapped", null, "1", 2 * Day);
        await _client.BatchPutAsync(["all1", "all2"], 3 * Day);
        await _client.BatchPutAsync(["forever", "own"], 0, 4 * Day);
        foreach ((string key, ulong days) in new[] { ("put", 1UL), ("swapped", 2UL), ("all2", 3UL), ("own", 4UL) })
            Assert.That(await _client.GetTtlAsync(key), Is.InRange(((days - 1) * Day) + 1, days * Day), key);
        Assert.That(await _client.GetTtlAsync("forever"), Is.Zero);
        Assert.That(await _client.GetTtlAsync("al"), Is.Null);
        Assert.That(() => _client.BatchPutAsync(s_letters, 1, 2), Throws.TypeOf<ClientException>().With.Message.Contains("2 TTLs"));
        Assert.That(() => _client.PutAsync("k", "v", ulong.MaxValue), Throws.TypeOf<ClientException>().With.Message.Contains("36,500"));
    }

    [Test]
    public async Task A_swap_returns_the_value_that_it_found()
    {
        Assert.That(await _client.SwapAsync("k", null, "1"), Is.EqualTo((true, (string?)null)));
        Assert.That(await _client.SwapAsync("k", "0", "2"), Is.EqualTo((false, "1")));
        Assert.That(await _client.SwapAsync("k", "1", "2"), Is.EqualTo((true, "1")));
        Assert.That(await _client.SwapAsync("k", "2", value: null, Day), Is.EqualTo((true, "2")));
        Assert.That(await _client.GetAsync("k"), Is.Null);
    }

    [Test]
    public async Task Another_column_family_is_an_error_also_where_the_response_has_no_error_text()
    {
        _client.ColumnFamily = "default";
        await _client.PutAsync("k", "v");
        _client.ColumnFamily = "write";
        Func<Task>[] calls = [() => _client.PutAsync("k", "w"), () => _client.BatchGetAsync("k"), () => _client.ScanAsync("a", "z", 1)];
        foreach (Func<Task> call in calls)
            Assert.That(call, Throws.TypeOf<ClientException>().With.Message.Contains("column family"));
        Assert.That(await _host.Node.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Test]
    public async Task A_scan_of_one_region_has_the_edge_cases_of_TiKV()
    {
        using Connection connection = new(_host.Url, language);
        await _client.BatchPutAsync(s_letters);
        Assert.That((await connection.Store.RawScanAsync(new() { Limit = 0 })).Pairs, Is.Empty);
        Assert.That((await connection.Store.RawScanAsync(new() { Limit = 9, Reverse = true })).Pairs, Is.Empty, "no upper bound");
        Assert.That(Show(await connection.Store.RawScanAsync(new() { Limit = uint.MaxValue })), Has.Length.EqualTo(5));

        // A key above the Rust client's first region is found once, in the second region.
        await _host.Node.PutAsync(Enumerable.Repeat((byte)0xFF, 40).ToArray(), "top"u8.ToArray());
        int found = 0;
        foreach (Region region in (await connection.Driver.ScanRegionsAsync(new())).RegionMetas)
        {
            RawScanRequest scan = new() { Context = new() { RegionId = region.Id }, StartKey = region.StartKey, Limit = 9 };
            found += (await connection.Store.RawScanAsync(scan)).Pairs.Count;
        }

        Assert.That(found, Is.EqualTo(6));
    }
}
