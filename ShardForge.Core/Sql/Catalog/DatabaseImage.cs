using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>A row of <c>pg_database</c>. Its owner, privileges and comment are kept like those of any other object.</summary>
/// <param name="Id">The id, which is never reused.</param>
/// <param name="Name">The name. That of the default database is not stored, and is empty until a lookup fills it in.</param>
internal sealed record DatabaseEntry(DatabaseId Id, string Name)
{
    /// <summary>Whether any role with CREATEDB may copy the database. A template cannot be dropped.</summary>
    public bool IsTemplate { get; init; }

    public bool AllowsConnections { get; init; } = true;

    /// <summary>The maximum number of concurrent connections, or -1 for no limit.</summary>
    public int ConnectionLimit { get; init; } = -1;

    /// <summary>The home that was chosen for the database, or null if none was. See <see cref="CatalogImage.Home"/>.</summary>
    public SlotRange? Home { get; init; }

    /// <summary>The home out of which the cluster is moving the database, and which may still have tables (R281), or null.</summary>
    public SlotRange? FormerHome { get; init; }

    /// <summary>Whether the database has <c>colocation by_parent</c>. See <see cref="Table.IsByParent"/>.</summary>
    public bool IsByParent { get; init; }

    /// <summary>The slot of its advisory locks, or null for that of the catalog. It never changes, because locks may be held.</summary>
    public Slot? LockSlot { get; init; }
}

/// <summary>A row of <c>pg_db_role_setting</c> is for a database and a role, by their OIDs. 0 stands for all.</summary>
internal sealed record SettingScope(uint Database, uint Role);

/// <summary>The databases of one catalog version, and the settings with which their sessions start. Immutable.</summary>
internal sealed record DatabaseImage
{
    /// <summary>The second name of the default database, to which PostgreSQL's tools connect unless they are told otherwise.</summary>
    public const string Alias = "postgres";

    /// <summary>The databases of a new cluster.</summary>
    public static DatabaseImage Empty { get; } = new DatabaseImage()
        .With("", new DatabaseEntry(default, ""))
        .With("template0", new DatabaseEntry(DatabaseId.Template0, "template0") { IsTemplate = true, AllowsConnections = false })
        .With("template1", new DatabaseEntry(DatabaseId.Template1, "template1") { IsTemplate = true });

    /// <summary>All databases in the order of their creation, starting with the default one.</summary>
    public IEnumerable<DatabaseEntry> All => ById.Values;

    /// <summary>The settings of ALTER ROLE and ALTER DATABASE, each as <c>name=value</c>.</summary>
    public ImmutableDictionary<SettingScope, string[]> Settings { get; private init; } = ImmutableDictionary<SettingScope, string[]>.Empty;

    private ImmutableSortedDictionary<uint, DatabaseEntry> ById { get; init; } = ImmutableSortedDictionary<uint, DatabaseEntry>.Empty;

    private ImmutableDictionary<string, DatabaseEntry> ByName { get; init; } = ImmutableDictionary<string, DatabaseEntry>.Empty;

    public static SqlException Missing(string name) => new(SqlState.UndefinedDatabase, $"database \"{name}\" does not exist");

    public DatabaseEntry? Find(DatabaseId id) => ById.GetValueOrDefault(id.Number);

    /// <summary>Finds a database. The default one has the cluster's name and the <see cref="Alias"/>.</summary>
    public DatabaseEntry? Find(string name, string clusterName) =>
        name.Length > 0 && ByName.TryGetValue(name, out DatabaseEntry? found) ? found
        : name == clusterName || name == Alias ? ById[0] with { Name = name } : null;

    /// <summary>Returns the settings for a session, in the order in which they are applied. The most specific ones come last.</summary>
    public IEnumerable<string> SettingsFor(DatabaseId database, uint role) => Settings.IsEmpty ? []
        : ((SettingScope[])[new(0, 0), new(database.Oid, 0), new(0, role), new(database.Oid, role)])
            .SelectMany(scope => Settings.GetValueOrDefault(scope, []));

    // ---- the next version, in which null stands for a removal

    public DatabaseImage With(string name, DatabaseEntry? entry)
    {
        // A renamed database has two changed rows, which come in either order.
        ImmutableSortedDictionary<uint, DatabaseEntry> byId = ByName.TryGetValue(name, out DatabaseEntry? old) && Find(old.Id)?.Name == name
            ? ById.Remove(old.Id.Number) : ById;
        return entry is null ? this with { ById = byId, ByName = ByName.Remove(name) }
            : this with { ById = byId.SetItem(entry.Id.Number, entry), ByName = ByName.SetItem(name, entry) };
    }

    public DatabaseImage With(SettingScope scope, string[]? settings) =>
        this with { Settings = settings is null ? Settings.Remove(scope) : Settings.SetItem(scope, settings) };
}
