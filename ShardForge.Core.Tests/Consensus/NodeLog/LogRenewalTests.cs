using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests the move of the log into new segments for a purge.</summary>
internal sealed class LogRenewalTests
{
    [Test]
    public async Task R263_A_renewal_moves_an_entry_whose_fragments_were_being_written_when_it_began([Values] bool isInFlight)
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, FragmentBytes = 2_048, LargeBytesPerBatch = 2_048 });
        IReplicaLog idle = await fixture.CreateAsync(1), busy = await fixture.CreateAsync(2);
        await idle.AppendAsync(new(1), LogFixture.Entries((1, 7)), default);
        using HeldFileOperation held = new(fixture.Files, FileOperationKind.Flush);
        busy.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 20_000), out LogIndex index);
        await held.ReachedAsync();
        if (!isInFlight)
        {
            held.Release();
            await busy.WaitDurableAsync(index);
        }

        long first = fixture.Log.BeginRenewal();
        held.Release();
        await busy.WaitDurableAsync(index);

        await TestData.UntilAsync(() => fixture.Log.IsRenewed(fixture.Files, first), "the old segments are deleted");
        await fixture.CutPowerAndReopenAsync(1);
        LogFixture.AssertPayloads(fixture.Replica(2), 20_000);
    }
}
