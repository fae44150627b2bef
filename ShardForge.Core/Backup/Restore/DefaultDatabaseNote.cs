using ShardForge.Transactions;

namespace ShardForge.Backup.Restore;

/// <summary>
/// Records whether the default database may have the tables of an application of version 0.6, whose connection string named another one.
/// </summary>
/// <remarks><code>
/// note "default-database"   | 0 |  a host has found that the cluster is newer, or that the database was empty
///                           | 1 |  a backup or a directory from before level 8 was restored or recovered
/// </code></remarks>
internal sealed class DefaultDatabaseNote(StoreClient client)
{
    private const string Name = "default-database";

    private readonly SystemNotes _notes = new(client) { Slot = Slot.OfCatalog };

    /// <returns>Null if nothing is recorded.</returns>
    public async Task<bool?> ReadIsOldAsync(CancellationToken cancellationToken) =>
        await _notes.ReadAsync(Name, cancellationToken).ConfigureAwait(false) is [var mark, ..] ? mark != 0 : null;

    public Task MarkNewAsync(CancellationToken cancellationToken) =>
        _notes.ChangeAsync(Name, static mark => mark ?? [0], cancellationToken);

    public Task MarkOldAsync(CancellationToken cancellationToken) => _notes.ChangeAsync(Name, static _ => [1], cancellationToken);
}
