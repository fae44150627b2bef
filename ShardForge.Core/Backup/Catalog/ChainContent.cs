namespace ShardForge.Backup.Catalog;

/// <summary>The listing of a chain's objects, grouped by the backup or folder that they belong to.</summary>
internal sealed class ChainContent
{
    private readonly SortedDictionary<string, List<StoredObject>> _objects = new(StringComparer.Ordinal);

    /// <summary>The backups with a marker, which shows that their manifest was written.</summary>
    public HashSet<string> Known { get; } = new(StringComparer.Ordinal);

    /// <summary>The backups that pruning has unlisted.</summary>
    public HashSet<string> Pruned { get; } = new(StringComparer.Ordinal);

    /// <summary>The backups whose manifest exists.</summary>
    public HashSet<string> WithManifest { get; } = new(StringComparer.Ordinal);

    /// <summary>The backups with a progress file: unfinished ones, and finished ones whose progress file was not deleted.</summary>
    public HashSet<string> WithProgress { get; } = new(StringComparer.Ordinal);

    /// <summary>The unpruned backups that have a manifest or should have one, oldest first.</summary>
    public IEnumerable<string> Listed => Known.Union(WithManifest).Except(Pruned).Order(StringComparer.Ordinal);

    /// <summary>The backups that have objects but never had a manifest, because they are still running or were abandoned.</summary>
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
