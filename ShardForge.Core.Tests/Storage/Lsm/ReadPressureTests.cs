using ShardForge.Storage.Lsm.Compaction;

namespace ShardForge.Tests.Storage.Lsm;

internal sealed class ReadPressureTests
{
    [TestCase(20_000, 0, 0, true)]
    [TestCase(5_000, 0, 0, false)]
    [TestCase(20_000, 20_000, 0, false)]
    [TestCase(20_000, 0, 5_000, false)]
    public void Many_reads_and_few_writes_justify_a_compaction(int reads, int writes, int laterWrites, bool pays)
    {
        ReadPressure pressure = new();
        pressure.Sample(reads, writes);

        Assert.That(pressure.JustifiesCompaction(mergedBytes: 10 << 20, writes + laterWrites), Is.EqualTo(pays));
    }
}
