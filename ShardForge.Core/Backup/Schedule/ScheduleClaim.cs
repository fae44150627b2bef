namespace ShardForge.Backup.Schedule;

/// <summary>A data directory's claim to serve the backup schedule (R268).</summary>
/// <remarks>
/// A copy of a cluster has the original's id and schedule, and would mix its backups into the chain and prune the original's. So a
/// directory that may be a copy says so in the record, and no node serves the schedule while that stands, not even a new one. A directory
/// that has stayed in place shows that its cluster is the original, and clears the doubt.
/// </remarks>
/// <param name="Instance">The directory's instance id, which its copies share.</param>
/// <param name="Place">Where the directory is.</param>
/// <param name="HasComeFrom">Whether this is known to be the directory that was at an earlier place, and not a copy of it.</param>
internal sealed record ScheduleClaim(string Instance, string Place, Func<string, bool> HasComeFrom)
{
    /// <summary>Returns the record with what a node has to add, or the same object if that is nothing.</summary>
    /// <param name="record">The stored record.</param>
    /// <param name="own">The node's claim, or null if it has no directory.</param>
    /// <param name="takesOver">Whether an administrator has said that this cluster is the original.</param>
    public static ScheduleRecord Review(ScheduleRecord record, ScheduleClaim? own, bool takesOver)
    {
        IReadOnlyList<string> displaced = record.Displaced ?? [];
        string? known = own is null ? null : record.Places?.GetValueOrDefault(own.Instance);
        if (displaced.Count == 0 && known == own?.Place)
            return record;
        if (!takesOver && known is null && displaced.Count > 0)
            return record;
        if (!takesOver && own is not null && known is not null && known != own.Place && !own.HasComeFrom(known))
        {
            return displaced.Contains(own.Instance, StringComparer.Ordinal) ? record
                : record with { Displaced = [.. displaced, own.Instance] };
        }

        // The displaced directories are forgotten, and then enter their places as new ones do.
        Dictionary<string, string> places = new(record.Places?.AsEnumerable() ?? [], StringComparer.Ordinal);
        foreach (string instance in displaced)
            places.Remove(instance);
        if (own is not null)
            places[own.Instance] = own.Place;
        return record with { Places = places, Displaced = null };
    }
}
