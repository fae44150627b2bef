namespace ShardForge.Backup.Catalog;

/// <summary>The objects of a chain, by what they belong to.</summary>
internal sealed class ChainContent
{
    private readonly SortedDictionary<string, List<StoredObject>> _objects = new(StringComparer.Ordinal);

    /// <summary>Backups whose manifest was written once.</summary>
    public HashSet<string> Known { get; } = new(StringComparer.Ordinal);

    /// <summary>Backups that were taken off the list.</summary>
    public HashSet<string> Pruned { get; } = new(StringComparer.Ordinal);

    /// <summary>Backups whose manifest is there.</summary>
    public HashSet<string> WithManifest { get; } = new(StringComparer.Ordinal);

    /// <summary>Backups that are not finished, or were not quite when their manifest was written.</summary>
    public HashSet<string> WithProgress { get; } = new(StringComparer.Ordinal);

    /// <summary>What counts: all that have a manifest or should have one, in the order of their moments.</summary>
    public IEnumerable<string> Listed => Known.Union(WithManifest).Except(Pruned).Order(StringComparer.Ordinal);

    /// <summary>Backups that have objects, and neither a manifest nor had one: they are being made, or were given up.</summary>
    public IEnumerable<string> Unfinished =>
        _objects.Keys.Where(static name => BackupCatalog.BegunAt(name) is not null).Except(Known).Except(WithManifest).Except(Pruned);

    public IEnumerable<StoredObject> Objects => _objects.Values.SelectMany(static parts => parts);

    public void Add(string name, StoredObject part)
    {
        if (!_objects.TryGetValue(name, out List<StoredObject>? parts))
            _objects.Add(name, parts = []);
        parts.Add(part);
    }

    public IReadOnlyList<StoredObject> ObjectsOf(string name) => _objects.GetValueOrDefault(name) ?? [];
}
