using ShardForge.Storage.Lsm;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Storage.Lsm;

[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class DurableReadTests : EngineBench
{
    [Test]
    public async Task A_durable_read_sees_flushed_deletes_and_range_deletes_and_nothing_of_the_memtable()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, "a=1 b=1 c=1 d=1 e=1 f=1 gg=1");
        await engine.CompactAsync();
        await FlushAsync(engine, "a=2 b c..e", "d=3");
        await WriteAsync(engine, "a=4 b=4 e f..g h=4");
        List<string> values = [];
        foreach (char key in "abcdefgh")
            values.Add(await engine.GetFlushedAsync(Bytes($"{key}"), CancellationToken.None) is { } value ? Text(value)! : "-");
        Assert.That(string.Concat(values), Is.EqualTo("2--311--"));
    }
}
