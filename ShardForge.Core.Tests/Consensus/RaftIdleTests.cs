using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// An idle group must do almost nothing, because a node may have hundreds that would each wake a thread many times a second.
/// </summary>
internal sealed class RaftIdleTests
{
    [Test]
    public async Task An_idle_group_answers_heartbeats_and_starts_no_replication_rounds()
    {
        // Send heartbeats every 10 ms with very long timeouts, so that no delay on this machine triggers a round.
        TimeSpan patience = TimeSpan.FromMinutes(5);
        RaftNodeOptions options = DotNextHarness.CreateOptions() with
        {
            ElectionTimeoutLower = patience,
            ElectionTimeoutUpper = 2 * patience,
            HeartbeatFraction = TimeSpan.FromMilliseconds(10) / patience,
            HealthInterval = patience,
        };
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, options);
        int beats = 0, requests = 0;
        group.Hub.Before = (from, to, message) =>
        {
            if (!RaftShipment.Is(message.Span))
                Interlocked.Increment(ref requests);
            else if (from == DotNextHarness.NodeOf(0) && to == DotNextHarness.NodeOf(1))
                Interlocked.Increment(ref beats);
            return ValueTask.CompletedTask;
        };
        await group.WaitForAppliedAsync(await group.WriteAsync("before the rest"));

        // The work left over from the write ends eventually. After that there are only heartbeats.
        const int BeatsAtRest = 30;
        (long Lookups, int Requests) seen = default;
        int since = 0;
        await group.WaitUntilAsync(() =>
        {
            (long, int) now = (group.Log(0).TermLookups, Volatile.Read(ref requests));
            if (now != seen)
                (seen, since) = (now, Volatile.Read(ref beats));
            return Volatile.Read(ref beats) - since >= BeatsAtRest;
        }, $"{BeatsAtRest} beats without a round between them");
    }
}
