using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;

namespace ShardForge.Transactions.Staging;

/// <summary>A sorted run of keys to stage, each with the timestamp from which it is validated (R62).</summary>
internal readonly record struct KeysToStage(WriteRun Writes, ArraySegment<Timestamp> Moments)
{
    public static KeysToStage None => new([], ArraySegment<Timestamp>.Empty);

    public int Length => Writes.Length;

    public KeysToStage Slice(int start, int count) => new(Writes.Slice(start, count), Moments.Slice(start, count));
}

/// <summary>Sends a transaction's record to the shards of some slots, each with its share of some staged writes. Used once.</summary>
/// <remarks>A shard that has been split refuses its request, and both halves get it again. Requests are idempotent.</remarks>
/// <param name="context">The node's transaction context.</param>
/// <param name="record">The record to send.</param>
/// <param name="start">The transaction's first snapshot, which must still be in the history, or null if the record is an outcome.</param>
/// <param name="startDeadline">Starts the deadline of one request.</param>
internal sealed class StagingRound(TransactionContext context, StagedTransaction record, Timestamp? start, Func<Deadline> startDeadline)
{
    // These keep a request's latches short, and its entry small.
    private const int RequestKeysMax = 1_500, RequestBytesMax = 512 * 1024;

    // A round for fewer shards than this is divided by key range too, so that its validation and replication run in parallel.
    private const int PartsMin = 3, PartKeysMin = 500;

    /// <summary>The slots whose shards have confirmed an earlier round, and so must not begin a record again (R90).</summary>
    public SlotRange? Begun { get; init; }

    /// <summary>The slots that may have staged keys. The record of any other shard has no ranges.</summary>
    public SlotRange? Written { get; init; }

    /// <exception cref="ShardForgeException">Some shard may lack its share. The transaction has not committed by that.</exception>
    public Task RunAsync(SlotRange slots, KeysToStage keys)
    {
        ShardMap map = context.Router.Maps.Current!;
        int first = map.IndexOf(slots.First);
        KeysToStage[] shares = [.. Enumerable.Repeat(KeysToStage.None, map.IndexOf(slots.Last) - first + 1)];
        if (shares.Length == 1)
            shares[0] = keys;
        foreach (WriteShare share in shares.Length == 1 ? [] : WriteShare.Divide(keys.Writes, keys.Moments, map))
            shares[share.Shard - first] = new(share.Writes, share.LockedAt.ToArray());
        List<Task> sent = [];
        foreach ((int i, KeysToStage share) in shares.Index())
        {
            // Wide rows cost little to validate. They go in key order, so that the engine need not sort them again by compactions.
            int parts = share.Writes.CountBytes() > RequestBytesMax ? 1
                : Math.Clamp(share.Length / PartKeysMin, 1, (PartsMin + shares.Length - 1) / shares.Length);
            for (int part = 0; part < parts; part++)
            {
                KeysToStage range = share[(share.Length * part / parts)..(share.Length * (part + 1) / parts)];
                sent.Add(SendShareAsync(map.Shards[first + i], range, RequestBytesMax / parts));
            }
        }

        return Task.WhenAll(sent);
    }

    private async Task SendShareAsync(ShardRoute route, KeysToStage rest, int bytesMax)
    {
        // A local leader evaluates on the caller's thread, and the shards should work in parallel.
        await ThreadPoolYield.Wait();
        try
        {
            do
            {
                WriteRequest request = CreateRequest(route, rest, bytesMax);
                using Deadline deadline = startDeadline();
                using AdmissionTicket? ticket =
                    await context.Gate.EnterAsync(AdmissionKind.Internal, request.Writes.CountBytes(), deadline).ConfigureAwait(false);
                await context.Router.WriteAsync(request, (_, map) => map.Find(route.Shard, route.Epoch), deadline).ConfigureAwait(false);
                rest = rest[(request.Writes.Length - 1)..];
            }
            while (rest.Length > 0);
        }
        catch (ShardChangedException)
        {
            await RunAsync(route.Slots, rest).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException error)
        {
            throw new ShardUnavailableException(
                $"Shard {route.Shard} did not confirm the staged writes of transaction {record.Id}. Nothing was committed.", error);
        }
    }

    private WriteRequest CreateRequest(ShardRoute route, KeysToStage keys, int bytesMax)
    {
        int count = 0;
        for (long bytes = 0; count < keys.Length && count < RequestKeysMax && bytes < bytesMax; count++)
            bytes += keys.Writes.Read(count).Bytes;

        keys = keys[..count];
        StagedTransaction own = record with
        {
            MayBegin = record.MayBegin && Begun?.Overlaps(route.Slots) != true,
            Ranges = Written?.Overlaps(route.Slots) == true ? record.Ranges : [],
        };
        return new WriteRequest
        {
            Step = WriteStep.Stage,
            Id = record.Id,
            Age = record.Age,
            KnownTimestamp = default,
            MayUseReserve = !keys.Writes.Exists(static each => !StagedWrite.ValueOf(StagingRequests.LastOf(each, out _)).IsEmpty),
            Start = start,
            Writes = keys.Writes.After(StagingRequests.AnchorOf(own, route.Slots)),
            LockedAt = (Timestamp[])[default, .. keys.Moments.AsSpan()],
        };
    }
}
