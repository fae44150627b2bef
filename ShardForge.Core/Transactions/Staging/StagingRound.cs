using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Routing;

namespace ShardForge.Transactions.Staging;

/// <summary>A staged key, with the timestamp from which it is validated (R62).</summary>
internal readonly record struct KeyToStage(KeyWrite Write, Timestamp Moment);

/// <summary>Sends a transaction's record to the shards of some slots, each with its share of some staged writes. Used once.</summary>
/// <remarks>A shard that has been split refuses its request, and both halves get it again. Requests are idempotent.</remarks>
/// <param name="context">The node's transaction context.</param>
/// <param name="record">The record to send.</param>
/// <param name="start">The transaction's first snapshot, which must still be in the history, or null if the record is an outcome.</param>
/// <param name="startDeadline">Starts the deadline of one request.</param>
internal sealed class StagingRound(TransactionContext context, StagedTransaction record, Timestamp? start, Func<Deadline> startDeadline)
{
    // These keep a request out of the large object heap, and its latches short.
    private const int RequestKeysMax = 1_500, RequestBytesMax = 512 * 1024;

    // A round for fewer shards than this is divided by key range too, so that its validation and replication run in parallel.
    private const int PartsMin = 3, PartKeysMin = 500;

    /// <summary>The slots whose shards have confirmed an earlier round, and so must not begin a record again (R90).</summary>
    public SlotRange? Begun { get; init; }

    /// <summary>The slots that may have staged keys. The record of any other shard has no ranges.</summary>
    public SlotRange? Written { get; init; }

    /// <exception cref="ShardForgeException">Some shard may lack its share. The transaction has not committed by that.</exception>
    public Task RunAsync(SlotRange slots, List<KeyToStage> keys)
    {
        ShardMap map = context.Router.Maps.Current!;
        int first = map.IndexOf(slots.First);
        int count = map.IndexOf(slots.Last) - first + 1;
        List<int>[] shares = [.. Enumerable.Range(first, count).Select(_ => new List<int>(keys.Count / count))];
        for (int i = 0; i < keys.Count; i++)
            shares[shares.Length == 1 ? 0 : map.IndexOf(keys[i].Write.Key.Span) - first].Add(i);
        List<Task> sent = [];
        foreach ((int i, List<int> share) in shares.Index())
        {
            // Wide rows cost little to validate. They go in key order, so that the engine need not sort them again by compactions.
            int parts = share.Sum(at => (long)keys[at].Write.Value!.Value.Length) > RequestBytesMax ? 1
                : Math.Clamp(share.Count / PartKeysMin, 1, (PartsMin + shares.Length - 1) / shares.Length);
            for (int part = 0; part < parts; part++)
            {
                List<int> range = share[(share.Count * part / parts)..(share.Count * (part + 1) / parts)];
                sent.Add(SendShareAsync(map.Shards[first + i], keys, range, RequestBytesMax / parts));
            }
        }

        return Task.WhenAll(sent);
    }

    private async Task SendShareAsync(ShardRoute route, List<KeyToStage> keys, List<int> share, int bytesMax)
    {
        // A local leader evaluates on the caller's thread, and the shards should work in parallel.
        await ThreadPoolYield.Wait();
        int next = 0;
        try
        {
            do
            {
                WriteRequest request = CreateRequest(route, keys, share, next, bytesMax);
                using Deadline deadline = startDeadline();
                using AdmissionTicket? ticket =
                    await context.Gate.EnterAsync(AdmissionKind.Internal, request.CountBytes(), deadline).ConfigureAwait(false);
                await context.Router.WriteAsync(request, (_, map) => map.Find(route.Shard, route.Epoch), deadline).ConfigureAwait(false);
                next += request.Writes.Length - 1;
            }
            while (next < share.Count);
        }
        catch (ShardChangedException)
        {
            await RunAsync(route.Slots, [.. share.Skip(next).Select(at => keys[at])]).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException error)
        {
            throw new ShardUnavailableException(
                $"Shard {route.Shard} did not confirm the staged writes of transaction {record.Id}. Nothing was committed.", error);
        }
    }

    private WriteRequest CreateRequest(ShardRoute route, List<KeyToStage> keys, List<int> share, int first, int bytesMax)
    {
        int count = 0;
        for (long bytes = 0; first + count < share.Count && count < RequestKeysMax && bytes < bytesMax; count++)
            bytes += keys[share[first + count]].Write.Key.Length + keys[share[first + count]].Write.Value!.Value.Length;

        KeyWrite[] writes = new KeyWrite[1 + count];
        Timestamp[] moments = new Timestamp[1 + count];
        StagedTransaction own = record with
        {
            MayBegin = record.MayBegin && Begun?.Overlaps(route.Slots) != true,
            Ranges = Written?.Overlaps(route.Slots) == true ? record.Ranges : [],
        };
        writes[0] = StagingRequests.AnchorOf(own, route.Slots);
        for (int i = 0; i < count; i++)
            (writes[1 + i], moments[1 + i]) = keys[share[first + i]];
        return new WriteRequest
        {
            Step = WriteStep.Stage,
            Id = record.Id,
            Age = record.Age,
            KnownTimestamp = default,
            MayUseReserve = writes.Skip(1).All(static each => StagingRequests.LastOf(each).Value.IsEmpty),
            Start = start,
            Writes = writes,
            LockedAt = moments,
        };
    }
}
