using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution;

/// <summary>The store as one statement sees it: a snapshot with the own writes of its transaction.</summary>
internal interface IRowStore
{
    /// <summary>In the order of the keys; null: absent.</summary>
    ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    /// <summary>The same snapshot, for reading definitions.</summary>
    IRowStore ForCatalog() => this;

    /// <summary>The catalog of the snapshot, with the roles and privileges of now if the snapshot is older than the statement.</summary>
    ValueTask<CatalogImage> WithCurrentPrivilegesAsync(CatalogReader catalogs, CatalogImage catalog, CancellationToken cancellationToken) =>
        new(catalog);

    /// <summary>The same snapshot, for a reader that goes through a range to its end, and reads nothing else from it.</summary>
    IRowStore ForAllOf(PlacedRange range) => this;

    /// <summary>Reads a key that every statement reads.</summary>
    ValueTask<byte[]?> GetSharedAsync(SharedKey key, CancellationToken cancellationToken) => GetOneAsync(key.Key, cancellationToken);

    private async ValueTask<byte[]?> GetOneAsync(byte[] key, CancellationToken cancellationToken) =>
        (await GetManyAsync([key], cancellationToken).ConfigureAwait(false))[0];

    IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(PlacedRange range, ScanOptions options, CancellationToken cancellationToken);

    /// <summary>The rows as they are now, whatever the transaction writes from now on; null: nobody can see that later.</summary>
    IRowStore? Freeze() => null;

    /// <summary>Runs a program over a range, in no order.</summary>
    /// <returns>Null: only a scan will do.</returns>
    IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken) => null;

    /// <summary>Reads keys that are about to be written. Where the isolation level wants it, they are locked, and the values are the
    /// newest ones.</summary>
    ValueTask<byte[]?[]> GetToWriteAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    /// <summary>The same for keys of new rows whose statement fails where one is taken: of a large load only the first are locked.</summary>
    ValueTask<byte[]?[]> GetToInsertAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        GetToWriteAsync(keys, cancellationToken);

    /// <summary>The same for keys of <see cref="NextRowId"/>: nobody else wants them, so they are checked at the commit and not locked.</summary>
    ValueTask<byte[]?[]> GetUncontendedAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        GetToInsertAsync(keys, cancellationToken);

    /// <summary>A value of a key that is about to be locked, without a wait. It may be older than the snapshot's, so there is one only
    /// where <see cref="TryRenewSnapshotAsync"/> can follow.</summary>
    /// <returns>Null: the key has to be read.</returns>
    byte[]? Peek(byte[] key) => null;

    /// <summary>The key was locked because of <see cref="Peek"/>, and its row is gone.</summary>
    Task UnlockAsync(byte[] key) => Task.CompletedTask;

    /// <summary>Gives a statement that has written nothing yet a newer snapshot, under which its plan still holds (R45).</summary>
    /// <returns>False: it has to begin again, by a <see cref="StatementOutdatedException"/>.</returns>
    ValueTask<bool> TryRenewSnapshotAsync(CancellationToken cancellationToken) => new(result: false);

    /// <summary>Locks a key at any isolation level and reads its newest value, unless another transaction has it locked.</summary>
    ValueTask<(bool IsLocked, byte[]? Value)> TryLockAsync(
        byte[] key, bool isShared, bool waits, CancellationToken cancellationToken);

    /// <summary>Whether what was read may be older than what <see cref="GetToWriteAsync"/> gives.</summary>
    bool LocksRows { get; }

    /// <summary>Whether a statement must fail rather than act on a newer value of the key than its snapshot has: REPEATABLE READ.</summary>
    bool InsistsOnSnapshot(byte[] key) => false;

    /// <summary>Null: deletes it. Until the commit, only this transaction sees it.</summary>
    void Put(byte[] key, byte[]? value);

    /// <summary>Nobody else may write the key between the moment that statements read now and the commit, which fails otherwise.</summary>
    void KeepUnchanged(byte[] key);

    /// <summary>The same of all keys in a range.</summary>
    void KeepUnchanged(PlacedRange range);

    /// <summary>A row of the table is written: its definition must still be the one by which that was planned when the transaction
    /// commits.</summary>
    void NoteChange(Catalog.Table table, byte[] rowKey);

    /// <summary>The key of a row in a table that has none: never given twice, and mostly in ascending order.</summary>
    Guid NextRowId();
}

/// <summary>A row has changed since the snapshot of its statement: the statement begins again with a newer one, and keeps its locks
/// (R45).</summary>
internal sealed class StatementOutdatedException() : Exception("A row has changed since the statement's snapshot.");
