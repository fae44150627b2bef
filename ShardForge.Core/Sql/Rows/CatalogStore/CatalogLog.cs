using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The log of recent catalog changes, with which a node reads only the rows that have changed (R43).</summary>
/// <remarks><code>
/// 10 changes   (number % 1,024)   version, previous version, keys: | length | key without its header and slot | …
/// </code>
/// If many rows of another database than the default one have changed, as after CREATE DATABASE, their common prefix stands for them.
/// The log is only a shortcut. A reader follows the versions back to the one that it has, and reads the whole catalog if an entry does not
/// fit. So a writer may leave the entry out, as older builds, restores and very large changes do.
/// </remarks>
internal static class CatalogLog
{
    private const int EntriesMax = 1_024, EntryBytesMax = 16 * 1024, OtherFieldsBytes = 128, DatabaseKeysMax = 256;

    private static readonly TableStorage s_changes = SystemTables.Define(10, "changes", 1,
        ("place", SqlTypes.Int4), ("version", SqlTypes.Uuid), ("previous", SqlTypes.Uuid), ("keys", SqlTypes.Bytea)).Storage;

    private static byte[] KeyOf(long number) => s_changes.KeyOf([SqlValue.From(number % EntriesMax)]);

    /// <summary>Returns the entry that leads from one committed catalog to the next, or null if it would be too large.</summary>
    public static StoredEntry? EntryOf(CatalogImage previous, CatalogImage next, int valueBytesMax)
    {
        ArrayBufferWriter<byte> keys = new();
        foreach (byte[] key in CatalogDifference.OfKeys(previous.Contents.Rows, next.Contents.Rows).GroupBy(DatabaseTables.HolderOf)
            .SelectMany(static same => same.Key.IsDefault || same.Count() <= DatabaseKeysMax
                ? same.AsEnumerable() : [DatabaseTables.KeyOfAll(same.Key)]))
        {
            KeyEncoding.AppendInteger(keys, NamespaceKey.BytesOf(key).Length);
            keys.Write(NamespaceKey.BytesOf(key));
        }

        return keys.WrittenCount + OtherFieldsBytes > Math.Min(EntryBytesMax, valueBytesMax) ? null : new StoredEntry(
            KeyOf(next.Number), s_changes.ValueOf(
                [default, SqlValue.From(next.Version), SqlValue.From(previous.Version), SqlValue.From(keys.WrittenSpan.ToArray())],
                transaction: 0));
    }

    /// <summary>Returns the keys written between a known catalog and the store's version, or null if the log cannot tell.</summary>
    public static async ValueTask<HashSet<byte[]>?> ReadKeysAsync(
        IRowStore store, CatalogImage known, Guid version, long number, CancellationToken cancellationToken)
    {
        if (number - known.Number is <= 0 or > EntriesMax)
            return null;
        ReadOnlyMemory<byte>[] places =
            [.. Enumerable.Range(0, (int)(number - known.Number)).Select(back => (ReadOnlyMemory<byte>)KeyOf(number - back))];
        byte[]?[] entries = await store.GetManyAsync(places, cancellationToken).ConfigureAwait(false);
        HashSet<byte[]> keys = new(ByteOrder.Instance);
        for (int i = 0; i < entries.Length; i++)
        {
            if (entries[i] is not { } entry || s_changes.Read(places[i].Span, entry) is not [_, var own, var previous, var written]
                || own.Uuid != version)
            {
                return null;
            }

            version = previous.Uuid;
            AddKeys(keys, written.Bytes);
        }

        return version == known.Version ? keys : null;
    }

    private static void AddKeys(HashSet<byte[]> keys, ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            int length = (int)KeyEncoding.ReadInteger(ref bytes);
            keys.Add(NamespaceKey.Create(KeyNamespace.Tables, bytes[..length], SystemTables.Slot));
            bytes = bytes[length..];
        }
    }
}
