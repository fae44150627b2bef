using ShardForge.Hosting;
using ShardForge.Hosting.Tables;
using ShardForge.Sql;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>The entries of a table cache, with sets that the test applies itself.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class CacheContentsTests
{
    private static readonly TableCacheOptions s_options = new() { MaxStaleness = TimeSpan.FromHours(1) };

    private static readonly TestCaseData[] s_keys =
    [
        new("smallint", "7", 7L, 70_000L), new("numeric", "7.00", 7, 8), new("int", "7", "7", "seven"),
        new("date", "'2020-01-02'", new DateOnly(2020, 1, 2), new DateOnly(2020, 1, 3)),
        new("time", "'10:30'", new TimeOnly(10, 30), new TimeOnly(10, 31)),
        new("timestamptz", "'2020-01-02 10:00+00'", new DateTimeOffset(2020, 1, 2, 10, 0, 0, TimeSpan.Zero), DateTimeOffset.UnixEpoch),
    ];

    [TestCaseSource(nameof(s_keys))]
    public async Task A_change_removes_the_entry_of_its_key_and_no_other(string type, string stored, object key, object other)
    {
        TableChangeSet[] sets = await RunAsync($"create table t (id {type} primary key)", $"insert into t values ({stored})");
        CacheContents contents = Open(sets[0], key.GetType());
        Assert.That(Find(contents, key), Is.Not.Null);
        CacheEntry? kept = Find(contents, other);
        contents.Apply(sets[1], sets[1].Position.Timestamp);
        Assert.That(contents.Count, Is.EqualTo(kept is null ? 0 : 1));
        Assert.That(Find(contents, other), Is.SameAs(kept));
    }

    [Test]
    public async Task Nothing_is_found_while_the_feed_is_behind_silent_or_interrupted()
    {
        TableChangeSet[] sets = await RunAsync("create table t (id int primary key)", "insert into t values (9)");
        SkippingTime time = new();
        CacheContents contents = Open(sets[0], typeof(int), time: time);
        CacheEntry first = Find(contents, 1)!;
        time.Skip(3_601);
        Assert.That(Find(contents, 1), Is.Null, "silent");
        contents.Apply(sets[0], new Timestamp(sets[0].Position.Timestamp.Value + (3_601_000UL << Timestamp.CounterBits)));
        Assert.That(Find(contents, 1), Is.Null, "behind");
        contents.Apply(sets[0], sets[0].Position.Timestamp);
        Assert.That(Find(contents, 1), Is.SameAs(first));

        Task catchUp = contents.CatchUpAsync(sets[1].Position.Timestamp, default);
        contents.Suspend();
        await catchUp;
        Assert.That(Find(contents, 1), Is.Null, "interrupted");
        await contents.CatchUpAsync(sets[0].Position.Timestamp, default);
        contents.Apply(sets[0], sets[0].Position.Timestamp);
        Assert.That(Find(contents, 1), Is.Null, "before the position that a caller has asked for");
        contents.Apply(sets[1], sets[1].Position.Timestamp);
        CacheEntry? second = Find(contents, 1);
        Assert.That(second, Is.Not.Null.And.Not.SameAs(first));

        // A load that fails late removes only its own entry.
        contents.Remove(first);
        Assert.That(Find(contents, 1), Is.SameAs(second));
    }

    [Test]
    public async Task Removed_entries_make_room_and_long_keys_take_none()
    {
        TableChangeSet[] sets = await RunAsync("create table t (id text primary key)");
        SkippingTime time = new();
        CacheContents contents = Open(sets[0], typeof(string), s_options with { Capacity = 3 }, time);
        Assert.That(Find(contents, new string('x', 1_025)), Is.Null);
        contents.Remove(Find(contents, "gone")!);
        string loaded = "";
        foreach (char key in "abcadacdb")
        {
            time.Skip(1);
            contents.Find($"{key}", () => loaded += key, out _);
        }

        Assert.That((loaded, contents.Count), Is.EqualTo(("abcdb", 3)));
    }

    [TestCase("id int", null, "it has no primary key")]
    [TestCase("id int primary key", "other", "it has no column other")]
    [TestCase("a int, b int, primary key (a, b)", null, "a key of Int32 cannot be compared with")]
    public async Task The_reason_why_nothing_is_cached_is_told_once(string columns, string? keyColumn, string reason)
    {
        TableChangeSet set = (await RunAsync($"create table t ({columns})"))[0];
        TableCacheOptions options = s_options with { KeyColumns = keyColumn is null ? [] : [keyColumn] };
        CacheContents contents = new(options, [typeof(int)], TimeProvider.System);
        Assert.That(contents.Apply(set, set.Position.Timestamp), Does.StartWith(reason));
        Assert.That(contents.Apply(set, set.Position.Timestamp), Is.Null);
        Assert.That(Find(contents, 1), Is.Null);
    }

    private static CacheEntry? Find(CacheContents contents, object key) => contents.Find(key, static () => new object(), out _);

    private static CacheContents Open(TableChangeSet first, Type key, TableCacheOptions? options = null, TimeProvider? time = null)
    {
        CacheContents contents = new(options ?? s_options, [key], time ?? TimeProvider.System);
        Assert.That(contents.Apply(first, first.Position.Timestamp), Is.Null);
        return contents;
    }

    /// <summary>Returns the first progress mark of a feed, and then the set of each statement.</summary>
    private static async Task<TableChangeSet[]> RunAsync(string schema, params string[] statements)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync(schema);
        await using IAsyncEnumerator<TableChangeSet> feed = node.Sql.WatchTableAsync("t", FeedPosition.Now).GetAsyncEnumerator(limit.Token);
        await feed.MoveNextAsync();
        List<TableChangeSet> sets = [feed.Current];
        foreach (string statement in statements)
        {
            await node.RunAsync(statement);
            do
                await feed.MoveNextAsync();
            while (feed.Current.IsProgress);
            sets.Add(feed.Current);
        }

        return [.. sets];
    }
}
