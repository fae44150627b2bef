using ShardForge.RocksDb;
using ShardForge.Testing;
using ShardForge.Tests.Storage;

namespace ShardForge.Tests.RocksDbEngine;

/// <summary>Runs the conformance suite with the default options, with the smallest ones, and without a directory.</summary>
[Parallelizable(ParallelScope.Children)]
public sealed class ConformanceTests
{
    private static readonly RocksDbOptions s_small = new()
    { MemtableBytes = 64 * 1024, BlockBytes = 256, BloomBitsPerKey = 0, Compression = RocksDbCompression.Zstd };

    private static IEnumerable<TestCaseData> Cases() =>
        from test in StorageEngineConformance.Cases
        from form in (string[])["default", "small", "no directory"]
        where form != "no directory" || !test.RequiresDirectory
        select new TestCaseData(form, test).SetArgDisplayNames(form, test.Name);

    [TestCaseSource(nameof(Cases))]
    public Task Engine_conforms(string form, StorageEngineConformanceCase test) => new StorageEngineConformanceTests().Engine_conforms(
        RocksDbEngines.RocksDb(form == "small" ? s_small : null), test, onDisk: form != "no directory");
}
