using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>A commit's net changes of one table. They are either <see cref="Held"/> in memory, or read again for each pass.</summary>
/// <param name="Table">The table after the commit.</param>
/// <param name="Before">Its definition before the commit.</param>
internal sealed record PublishedChanges(PublishedTable Table, Table Before)
{
    public RowDelta[]? Held { get; init; }

    public Func<IAsyncEnumerable<RowDelta[]>>? Read { get; init; }

    /// <summary>The steps that the changes may need. The first pass narrows them.</summary>
    public ApplySteps Steps { get; set; } = ApplySteps.All;

    /// <summary>The steps of each change in <see cref="Held"/>, once they are known.</summary>
    public ApplySteps[]? HeldSteps { get; set; }

    /// <summary>The kinds of changes that are sent.</summary>
    public PublishedActions Actions { get; init; } = Table.Actions;
}

/// <summary>What a slot sends of a commit. A table that enters or leaves a publication counts as published in that commit.</summary>
internal sealed class PublishedCommit(RowCommit commit, PublishedTables before, PublishedTables now)
{
    private HashSet<long>? _replaced;

    public RowCommit Commit => commit;

    public PublishedTables Before => before;

    public PublishedTables Now => now;

    /// <summary>The changes that no journal lists.</summary>
    public List<PublishedChanges> Changes { get; } = [];

    /// <summary>The truncates that no journal lists, as in a transaction of version 0.6. They are sent as one.</summary>
    public PublishedRelation[] Truncated { get; private set; } = [];

    public bool RestartsIdentity { get; private set; }

    /// <summary>Whether a partition that is sent as its root has new storage, so that a record may stand for many deletes.</summary>
    public bool MayEmptyPartition { get; private set; }

    /// <summary>The truncated tables as they were before, if their earlier records are sent.</summary>
    public HashSet<PublishedTable>? BeforeTruncate { get; private set; }

    /// <summary>Whether all rows of a table are among <see cref="Changes"/>, so that its records are left out.</summary>
    public bool IsReplaced(PublishedTable table) => _replaced?.Contains(table.Table.Id) == true;

    /// <summary>Returns the table as whose change a record of version 0.6 is sent before or after the Truncate message, or null.</summary>
    public PublishedTable? Find(byte[] key, bool isBeforeTruncate) =>
        isBeforeTruncate ? before.Find(key) is { } old && BeforeTruncate!.Contains(old) ? old : null
        : now.Find(key) is { } table ? IsReplaced(table) ? null : table
        : before != now && before.Find(key) is { } gone && !now.ById.ContainsKey(gone.Table.Id) ? gone : null;

    /// <summary>Adds the changes of a commit that is held in memory, and after which the same storages are published.</summary>
    public void AddHeld(RowDelta[] rows)
    {
        for (int first = 0, end = 1; first < rows.Length; first = end++)
        {
            PublishedTable table = now.Find(rows[first].Key)!;
            while (end < rows.Length && table.Rows.Contains(rows[end].Key))
                end++;
            Changes.Add(new(table, before == now ? table.Table : before.ById[table.Table.Id].Table) { Held = rows[first..end] });
        }
    }

    /// <summary>Adds the changes of any commit.</summary>
    public async ValueTask AddAsync(CommitContents contents)
    {
        List<TableCommit> tables = await contents.ListAsync(before.Catalog,
            before.ById.Values.Select(static each => each.Table), now.ById.Values.Select(static each => each.Table)).ConfigureAwait(false);
        AddTruncates(contents, tables);
        foreach (TableCommit each in tables)
        {
            PublishedTable table = (each.Effect == TableEffect.Left ? before : now).ById[each.After.Id];
            if (each.IsRewrittenAndWritten)
                (_replaced ??= []).Add(table.Table.Id);
            if (each.Effect == TableEffect.Journaled)
                MayEmptyPartition |= table.Relation.Table.IsPartitioned;
            else if (each.Effect is TableEffect.Created or TableEffect.Truncated)
                Changes.Add(new(table, table.Table) { Read = each.Read, Steps = ApplySteps.Insert });
            else if (each.Effect is TableEffect.Kept or TableEffect.Left && commit.Rows is { } rows)
                Changes.Add(new(table, each.Before) { Held = Array.FindAll(rows, row => table.Rows.Contains(row.Key)) });
            else if (each.Read is not null)
                Changes.Add(new(table, each.Before) { Read = each.Read });
            else
                AddReplaced(contents, table);
        }
    }

    private void AddTruncates(CommitContents contents, List<TableCommit> tables)
    {
        // A partition that is sent as its root cannot be truncated alone, so its rows are deleted.
        HashSet<PublishedRelation> partly = [.. tables
            .Where(each => each.Effect is not (TableEffect.Truncated or TableEffect.Left) && before.ById.ContainsKey(each.After.Id))
            .Select(each => now.ById[each.After.Id].Relation)];
        List<PublishedRelation> truncated = [];
        RestartsIdentity = true;
        foreach (TableCommit each in tables.Where(static each => each.Effect == TableEffect.Truncated))
        {
            (PublishedTable table, PublishedTable? old) = (now.ById[each.After.Id], before.ById.GetValueOrDefault(each.After.Id));
            bool isSent = table.Actions.HasFlag(PublishedActions.Truncate);
            RestartsIdentity &= each.RestartsIdentity || !isSent;
            if (isSent && partly.Contains(table.Relation))
            {
                AddDeletes(contents, old);
                continue;
            }

            if (isSent)
                truncated.Add(table.Relation);
            if (old is not null)
                (BeforeTruncate ??= []).Add(old);
        }

        Truncated = [.. truncated.Distinct()];
    }

    private void AddReplaced(CommitContents contents, PublishedTable table)
    {
        if (table.Actions.HasFlag(PublishedActions.Insert))
        {
            // The subscriber has the old rows even if it gets no deletes, and could not take them a second time.
            AddDeletes(contents, before.ById.GetValueOrDefault(table.Table.Id));
            Changes.Add(new(table, table.Table) { Read = () => contents.InsertsOf(table.Table), Steps = ApplySteps.Insert });
        }
        else if (table.Actions != PublishedActions.Truncate)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "a transaction has both rewritten and changed table "
                + $"\"{table.Table.Name}\", which cannot be sent without publishing inserts");
        }
    }

    private void AddDeletes(CommitContents contents, PublishedTable? table)
    {
        if (table is null)
            return;
        Changes.Add(new(table, table.Table)
        {
            Read = () => contents.DeletesOf(table.Table),
            Steps = ApplySteps.Delete,
            Actions = PublishedActions.Delete,
        });
    }
}
