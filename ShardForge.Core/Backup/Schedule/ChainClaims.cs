using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text.Json;
using ShardForge.Backup.Catalog;
using ShardForge.Transactions;

namespace ShardForge.Backup.Schedule;

/// <summary>Whether a cluster may write to a chain and prune it.</summary>
internal enum ChainStanding
{
    Owner,

    /// <summary>The cluster has claimed the chain, and an owner that still runs has time to object.</summary>
    Waiting,

    /// <summary>The store has moved on without this cluster.</summary>
    Lost,
}

/// <summary>Why a node asks for its <see cref="ChainStanding"/>. Every reason but the first writes a new claim.</summary>
internal enum ClaimReason
{
    Look,
    Backup,

    /// <summary>An administrator wants the chain even if it is lost.</summary>
    TakeOver,
    Stop,
}

/// <summary>What a cluster remembers of its claims to one chain.</summary>
/// <param name="Held">The token of the claim that was the newest when the cluster last claimed the chain.</param>
/// <param name="Next">The token of the cluster's claim after that one, which may not be in the store yet.</param>
/// <param name="Objections">That claim's <see cref="ChainClaim.Objections"/>.</param>
/// <param name="At">When it was made, by the clock of its node.</param>
/// <param name="IsConfirmed">Whether no objection is to be waited for.</param>
internal sealed record ChainHolding(string? Held, string Next, int Objections, DateTimeOffset At, bool IsConfirmed);

/// <summary>Lets the store decide which of a cluster and its copies owns a chain of scheduled backups (R268). Thread-safe.</summary>
/// <remarks>
/// A cluster writes a claim at each start, before each backup and at a graceful stop, and stores its token in itself first. Say that a
/// snapshot is taken after claim 7:
/// <code>
/// the original has written claim 8     the copy does not know its token, and has lost
/// the original is running, but idle    the copy writes claim 8 and waits; the original sees it, and objects with claim 9
/// the original is stopped              the copy gets the chain, but keeps the original's retention; the original has lost if it returns
/// </code>
/// Only a node that has owned the chain since before the other claim may object, because no snapshot has that memory.
/// </remarks>
/// <param name="client">The node's client.</param>
/// <param name="cluster">Returns the cluster's id. Clusters with different ids are told apart by <see cref="ChainOwnership"/>.</param>
internal sealed class ChainClaims(StoreClient client, Func<string> cluster)
{
    private const string NoteName = "backup-claims";
    private const int AttemptsMax = 20;

    // A running owner looks in each round of the schedule, which is every five seconds.
    private static readonly TimeSpan s_objectionTime = TimeSpan.FromSeconds(15), s_lookPause = TimeSpan.FromSeconds(1);

    // No archive starts without a claim, and its hold would keep a dropped table, whose space is the way out of a full disk.
    private readonly SystemNotes _notes = new(client, new TransactionOptions { MayUseReserve = true });
    private readonly DateTimeOffset _startedAt = client.Context.TimeProvider.GetUtcNow();
    private readonly ConcurrentDictionary<string, Sighting> _seen = new(StringComparer.Ordinal);
    private volatile string? _cluster;
    private volatile bool _isStopping;

    /// <summary>The cluster's own claim that this run has last seen as the newest, and when it saw the first one.</summary>
    private sealed record Sighting(long Number, long Since, bool IsOwner);

    /// <summary>Gives up this node's right to object, because the schedule has left its chain.</summary>
    public void Forget() => _seen.Clear();

    /// <summary>Whether this node is known to own a chain, and nobody has claimed it since. It reads only the store.</summary>
    public async Task<bool> IsUnchallengedAsync(IObjectStore store, ScheduleRecord record, CancellationToken cancellationToken) =>
        _seen.TryGetValue(KeyOf(record), out Sighting? seen) && seen.IsOwner
        && !await LogOf(store, record).HasAsync(seen.Number + 1, cancellationToken).ConfigureAwait(false);

    /// <summary>Claims the record's chain. Unless the reason is a look, this waits until the standing is settled.</summary>
    public async Task<ChainStanding> ClaimAsync(
        IObjectStore store, ScheduleRecord record, ClaimReason reason, CancellationToken cancellationToken)
    {
        if (reason == ClaimReason.Look && await IsUnchallengedAsync(store, record, cancellationToken).ConfigureAwait(false))
            return ChainStanding.Owner;
        ChainStanding standing = await ReviewAsync(store, record, reason, cancellationToken).ConfigureAwait(false);
        while (standing == ChainStanding.Waiting && reason != ClaimReason.Look)
        {
            await Task.Delay(s_lookPause, cancellationToken).ConfigureAwait(false);
            standing = await ReviewAsync(store, record, ClaimReason.Look, cancellationToken).ConfigureAwait(false);
        }

        return standing;
    }

    /// <summary>Tells earlier snapshots that the cluster has moved on, and spares the next start the wait for an objection.</summary>
    public async Task ReleaseAsync(IObjectStore store, ScheduleRecord record, CancellationToken cancellationToken)
    {
        _isStopping = true;
        if (_seen.TryGetValue(KeyOf(record), out Sighting? seen) && seen.IsOwner)
            await ReviewAsync(store, record, ClaimReason.Stop, cancellationToken).ConfigureAwait(false);
    }

    private static string KeyOf(ScheduleRecord record) => $"{record.Store}/{record.Target}";

    private static Dictionary<string, ChainHolding> Decode(byte[]? note) =>
        note is null ? [] : JsonSerializer.Deserialize(note, ScheduleJson.Default.DictionaryStringChainHolding)!;

    // A backup of a copy may have been followed by a pruning, which only unlists at first. The next one decides anew.
    private static async Task ListAgainAsync(BackupCatalog catalog, string chain, CancellationToken cancellationToken)
    {
        ChainContent content = await catalog.ListContentAsync(chain, cancellationToken).ConfigureAwait(false);
        foreach (string name in content.Pruned.Intersect(content.WithManifest, StringComparer.Ordinal))
            await catalog.UnmarkPrunedAsync(chain, name, cancellationToken).ConfigureAwait(false);
    }

    private ClaimLog LogOf(IObjectStore store, ScheduleRecord record) => new(store, record.Target, _cluster ??= cluster());

    private async Task<ChainStanding> ReviewAsync(IObjectStore store, ScheduleRecord record, ClaimReason reason, CancellationToken token)
    {
        (ClaimLog log, string key) = (LogOf(store, record), KeyOf(record));
        string? offered = null;
        for (int attempt = 0; attempt < AttemptsMax; attempt++)
        {
            Sighting? seen = _seen.GetValueOrDefault(key);
            bool wasOwner = seen is { IsOwner: true };
            bool hasWaited = seen is not null && Stopwatch.GetElapsedTime(seen.Since) >= s_objectionTime;
            byte[]? note = await _notes.ReadAsync(NoteName, token).ConfigureAwait(false);
            (List<long> numbers, ChainClaim? newest) = await log.ReadAsync(token).ConfigureAwait(false);

            // Another node of this cluster may have claimed the chain meanwhile.
            byte[]? again = await _notes.ReadAsync(NoteName, token).ConfigureAwait(false);
            if (!note.AsSpan().SequenceEqual(again))
                continue;
            Dictionary<string, ChainHolding> holdings = Decode(note);
            ChainHolding? own = holdings.GetValueOrDefault(key);

            // The store may have had another name in the configuration, so all holdings count.
            bool isOwn = newest is null || holdings.Values.Any(each => each.Held == newest.Token || each.Next == newest.Token);
            bool objects = !isOwn && wasOwner && newest!.Objections <= own?.Objections;
            if (!isOwn && !objects && (reason != ClaimReason.TakeOver || offered is not null))
            {
                _seen.TryRemove(key, out _);
                return ChainStanding.Lost;
            }

            bool isOfThisRun = own is not null && (seen is not null || own.At >= _startedAt);
            bool isConfirmed = wasOwner || (isOwn && (hasWaited || (isOfThisRun && own!.IsConfirmed)));
            bool isStored = own is not null && own.Next == newest?.Token;
            if (isStored && (offered == own!.Next || (reason == ClaimReason.Look && isOfThisRun && (!newest!.IsLast || _isStopping))))
            {
                holdings[key] = own with { IsConfirmed = true };
                if (isConfirmed && !own.IsConfirmed && !await TryStoreAsync(note, holdings, token).ConfigureAwait(false))
                    continue;
                _seen[key] = new Sighting(numbers[^1], seen?.Since ?? Stopwatch.GetTimestamp(), isConfirmed);
                return isConfirmed ? ChainStanding.Owner : ChainStanding.Waiting;
            }

            // Nodes that claim at the same time share a token, so whichever of them gets the number, the cluster knows the claim.
            bool isPending = own is not null && !isStored && own.Held == newest?.Token;
            ChainHolding next = holdings[key] = new(newest?.Token, isPending ? own!.Next : $"{Guid.NewGuid():N}",
                Math.Max(own?.Objections ?? 0, (newest?.Objections ?? 0) + (objects ? 1 : 0)), client.Context.TimeProvider.GetUtcNow(),
                isConfirmed || newest is null or { IsLast: true });
            if (!await TryStoreAsync(note, holdings, token).ConfigureAwait(false))
                continue;
            offered = next.Next;
            await log.TryAppendAsync(numbers, new(offered, next.Objections, reason == ClaimReason.Stop), token).ConfigureAwait(false);
            if (objects)
                await ListAgainAsync(new BackupCatalog(store), record.Target, token).ConfigureAwait(false);
        }

        throw new IOException($"The chain '{record.Target}' could not be claimed in {AttemptsMax} attempts. No backup was written.");
    }

    private async Task<bool> TryStoreAsync(byte[]? read, Dictionary<string, ChainHolding> holdings, CancellationToken cancellationToken)
    {
        byte[] changed = JsonSerializer.SerializeToUtf8Bytes(holdings, ScheduleJson.Default.DictionaryStringChainHolding);
        return changed == await _notes.ChangeAsync(
            NoteName, before => before.AsSpan().SequenceEqual(read) ? changed : before, cancellationToken).ConfigureAwait(false);
    }
}
