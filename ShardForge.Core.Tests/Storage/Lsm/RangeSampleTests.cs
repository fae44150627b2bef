using ShardForge.Storage.Lsm;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Storage.Lsm;

[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class RangeSampleTests : EngineBench
{
    [Test]
    public async Task Every_key_is_in_exactly_one_cell_although_SSTables_and_prefixes_have_equal_bounds()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        string rows = string.Join(' ', "abcd".SelectMany(static table => Enumerable.Range(100, 40).Select(i => $"{table}{i}={i:D20}")));
        await FlushAsync(engine, rows, rows);
        await WriteAsync(engine, rows);
        byte[][] prefixes = [Bytes("b"), Bytes("d")];
        int count = (int)engine.Sample(prefixes, 1, new EvenDraws(1)).CellCount;
        List<(byte[] Start, byte[]? End)> cells = engine.Sample(prefixes, count, new EvenDraws(count)).Drawn;
        KeyRange[] ranges = [.. cells.Select(static it => it.End is null ? KeyRange.From(it.Start) : KeyRange.Between(it.Start, it.End))];
        Assert.That(count, Is.GreaterThan(20));
        Assert.That(Enumerable.Range(100, 60).Select(i => ranges.Count(range => range.Contains(Bytes($"{i}")))), Is.All.EqualTo(1));
    }

    private sealed class EvenDraws(int count) : Random
    {
        private int _drawn;

        public override double NextDouble() => (_drawn++ + 0.5) / count;
    }
}
