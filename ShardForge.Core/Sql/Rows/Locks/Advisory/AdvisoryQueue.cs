namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>A session that holds or wants a lock in one mode, under the lease of its node.</summary>
internal readonly record struct AdvisoryRequest(Guid Lease, int Session, bool IsShared)
{
    public bool IsSameSession(AdvisoryRequest other) => Lease == other.Lease && Session == other.Session;

    public bool ConflictsWith(AdvisoryRequest other) => !IsSameSession(other) && !(IsShared && other.IsShared);

    public override string ToString() => $"{Lease:N} {Session} {(IsShared ? 's' : 'x')}";

    public static AdvisoryRequest Parse(string text)
    {
        string[] words = text.Split(' ');
        return new AdvisoryRequest(Guid.ParseExact(words[0], "N"), int.Parse(words[1], null), words[2] == "s");
    }
}

internal enum AdvisoryOutcome
{
    Granted,
    Queued,

    /// <summary>The lock is not available, and the request does not want to wait.</summary>
    Refused,

    /// <summary>Two holders of the shared lock both want the exclusive one.</summary>
    Deadlock,
}

/// <summary>The holders and waiters of one advisory lock, and PostgreSQL's rules for granting it (R70). It does no I/O.</summary>
/// <remarks>
/// A holds the lock shared, and B waits for it exclusively. C asks for it shared and queues behind B, although it could share with A;
/// otherwise B might starve. A asks for it exclusively and is granted it at once, because B waits for A in any case.
/// </remarks>
internal sealed class AdvisoryQueue(List<AdvisoryRequest> holders, List<AdvisoryRequest> waiters)
{
    public IReadOnlyList<AdvisoryRequest> Holders => holders;

    /// <summary>The waiting requests, in the order in which they are granted.</summary>
    public IReadOnlyList<AdvisoryRequest> Waiters => waiters;

    public IEnumerable<AdvisoryRequest> All => holders.Concat(waiters);

    /// <summary>Lists the holders, and then the waiters.</summary>
    public IEnumerable<AdvisoryLockEntry> ToEntries(AdvisoryKey key) =>
        All.Select((each, place) => new AdvisoryLockEntry(key, each.Session, each.IsShared, IsGranted: place < holders.Count));

    /// <summary>Takes the holders and waiters of another queue, unless the lock is held here.</summary>
    public void FillIfFree(AdvisoryQueue other)
    {
        if (holders.Count > 0)
            return;
        holders.AddRange(other.Holders);
        waiters.AddRange(other.Waiters);
    }

    /// <summary>Grants, queues or refuses a request. Requests are idempotent, so one may be retried after an unknown outcome.</summary>
    public AdvisoryOutcome Request(AdvisoryRequest request, bool waits)
    {
        if (holders.Contains(request))
            return AdvisoryOutcome.Granted;
        if (waiters.Contains(request))
            return AdvisoryOutcome.Queued;
        if (!waits && All.Any(request.ConflictsWith))
            return AdvisoryOutcome.Refused;

        // A session that already holds the lock goes ahead of the first waiter that it blocks.
        int place = waiters.FindIndex(waiter => WaitsFor(waiter, request));
        if (place >= 0 && WaitsFor(request, waiters[place]))
            return AdvisoryOutcome.Deadlock;
        waiters.Insert(place < 0 ? waiters.Count : place, request);
        Grant();
        return holders.Contains(request) ? AdvisoryOutcome.Granted : AdvisoryOutcome.Queued;
    }

    /// <summary>Removes holders and waiters, and grants the lock to the next waiters.</summary>
    public void Remove(Predicate<AdvisoryRequest> isGone)
    {
        holders.RemoveAll(isGone);
        waiters.RemoveAll(isGone);
        Grant();
    }

    /// <summary>Moves a waiter to the head of the queue, which resolves a deadlock that only the order of the queue has caused.</summary>
    public void Promote(int session)
    {
        if (waiters.FindIndex(waiter => waiter.Session == session) is > 0 and var place)
        {
            waiters.Insert(0, waiters[place]);
            waiters.RemoveAt(place + 1);
            Grant();
        }
    }

    private bool WaitsFor(AdvisoryRequest waiter, AdvisoryRequest session) =>
        holders.Exists(holder => holder.IsSameSession(session) && holder.ConflictsWith(waiter));

    private void Grant()
    {
        for (int place = 0; place < waiters.Count;)
        {
            AdvisoryRequest waiter = waiters[place];
            if (holders.Concat(waiters.Take(place)).Any(waiter.ConflictsWith))
            {
                place++;
                continue;
            }

            holders.Add(waiter);
            waiters.RemoveAt(place);
        }
    }
}
