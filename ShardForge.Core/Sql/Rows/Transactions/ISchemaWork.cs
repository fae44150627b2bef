using ShardForge.Replication.Protocol;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>What a transaction has to know about the DDL that it has run.</summary>
internal interface ISchemaWork
{
    /// <summary>The state that <see cref="RollBackTo"/> returns to.</summary>
    object Mark { get; }

    /// <summary>Returns whether the table's storage was created by this transaction, so that no other transaction can see it.</summary>
    bool IsPrivate(Table table);

    bool IsPrivate(ReadOnlySpan<byte> key);

    /// <summary>Notes that a statement is about to insert, update or delete rows of a table.</summary>
    void NoteWrite(Table table);

    /// <summary>Returns the bulk load that takes the rows inserted into a table, or null if they must be written one by one.</summary>
    ITableLoad? FindLoad(Table table);

    /// <summary>Waits until the rows of a bulk load can be read.</summary>
    ValueTask SettleAsync(CancellationToken cancellationToken);

    /// <summary>Merges the transaction's own catalog changes with those that others have committed since the timestamp.</summary>
    ValueTask RebaseAsync(Timestamp before, CancellationToken cancellationToken);

    /// <summary>Returns to a <see cref="Mark"/>, or with null to the state before the first DDL statement.</summary>
    void RollBackTo(object? mark, Timestamp snapshot);

    void End();
}

/// <summary>Writes rows in bulk into a table that only one transaction can see.</summary>
internal interface ITableLoad
{
    /// <summary>Has a <see cref="TableWriter"/> insert a batch, which calls the next two methods.</summary>
    ValueTask InsertAsync(Table table, List<NewRow> rows, IWriteRun run);

    /// <summary>Reads keys as they are after all earlier batches.</summary>
    ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    void Put(in PackedWrite write);

    /// <inheritdoc cref="ISchemaWork.SettleAsync"/>
    ValueTask SettleAsync(CancellationToken cancellationToken);
}
