namespace ShardForge.Backup.Catalog;

/// <summary>An object that may be written only once has another writer's content, on which that writer's caller relies.</summary>
internal sealed class ObjectTakenException(string path, IOException refusal)
    : IOException($"{path} has been written by another node or call meanwhile.", refusal);
