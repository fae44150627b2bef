using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system tables that store the catalog. As in every table, their column ids must never change.</summary>
/// <remarks><code>
/// 1 version       (only: 0)         version, next id, number in the log                   every change writes it (R43)
/// 2 schemas       (name)            oid
/// 3 tables        (id)              schema, name, next part id, epoch, oid, storage, home
/// 4 columns       (table, id)       position, name, type, modifier, flags, default, missing, sequence, generated
/// 5 indexes       (table, id)       name, flags, columns, oid, storage, expressions, included columns, condition, placement
/// 6 constraints   (table, id)       name, condition, oid
/// 7 sequences     (id)              schema, name, start, increment, min, max, cycle, owner, state
/// 8 references    (table, id)       name, columns, target, target columns, flags, actions, oid
/// 9 views         (id)              schema, name, query, columns, sources, their columns, options, flags
/// 10 changes                        see CatalogLog
/// 20 sequence values (state)        last, is called, node, reservation
/// 21 epochs       (table, part)     see TableEpoch
/// 22 dropped      (prefix of keys)  see DroppedRangeSweeper
/// 23 to 25        schema changes    see StorageIds, JobRows
/// 25 to 28        sessions          see AdvisoryRows, LeaseRows
/// 30 to 34        roles, privileges see SecurityTables
/// 40 to 44        types, routines   see ObjectTables
/// 50 row traces   (key of a row)    see RowTrace, and JournalKeys for the journals that share this table
/// 65 row rules    (relation)        see RowRuleTable
/// 66 event triggers (id)            see EventTriggerTable
/// 67 definitions  (object, …)       see DefinitionTable
/// 68 publications (id)              see PublicationTable
/// 69 table marks                    see TableMarks
/// 70 text search                    see TextSearchTables
/// 80 collations   (id)              see CollationTable
/// 85 to 88        databases         see DatabaseTables, AdvisoryRows
/// 95 to 97        transaction ids   see TransactionIdRows
/// </code>
/// Everything except epochs, row traces, and the sequence values, advisory locks and notifications of colocated databases is in one slot.
/// A change to the catalog alone is therefore one log entry in one shard, and a node loads tables 1 to 9 with a single scan.
/// </remarks>
internal static class SystemTables
{
    private const int LastCatalogId = 9;

    public static readonly Table Version = Define(
        1, "version", 1, ("only", SqlTypes.Int4), ("version", SqlTypes.Uuid), ("next_id", SqlTypes.Int8), ("number", SqlTypes.Int8));

    public static readonly Table Definitions = Define(67, "definitions", 4, ("object", SqlTypes.Int8), ("kind", SqlTypes.Int4),
        ("part", SqlTypes.Int8), ("ordinal", SqlTypes.Int4), ("version", SqlTypes.Int4), ("hash", SqlTypes.Int8),
        ("references", StoredLists.ListOf(
            SqlTypes.Int2, SqlTypes.Oid, SqlTypes.Int8, SqlTypes.Int4, SqlTypes.Text, SqlTypes.Text, SqlTypes.Int4, SqlTypes.Boolean)));

    public static readonly Table Schemas = Define(2, "schemas", 1, ("name", SqlTypes.Text), ("oid", SqlTypes.Int8));

    public static readonly Table Tables = Define(
        3, "tables", 1, ("id", SqlTypes.Int8), ("schema", SqlTypes.Text), ("name", SqlTypes.Text), ("next_part_id", SqlTypes.Int4),
        ("epoch", SqlTypes.Uuid), ("oid", SqlTypes.Int8), ("storage", SqlTypes.Int8), ("options", SqlTypes.Text.Array),
        ("is_unlogged", SqlTypes.Boolean), ("replica_identity", SqlTypes.Int2), ("statistics", SettingCells.StatisticsType),
        ("strategy", SqlTypes.Int2), ("parent", SqlTypes.Int8), ("bound", StoredLists.ListOf(SqlTypes.Int2, SqlTypes.Bytea)),
        ("inherits", SqlTypes.Int8), ("has_had_heirs", SqlTypes.Boolean), ("also_inherits", SqlTypes.Int8.Array),
        ("dropped_numbers", SqlTypes.Int4.Array), ("home", SqlTypes.Int4.Array), ("colocation", SqlTypes.Boolean),
        ("move_count", SqlTypes.Int4), ("is_by_parent", SqlTypes.Boolean));

    public static readonly Table Columns = Define(
        4, "columns", 2, ("table", SqlTypes.Int8), ("id", SqlTypes.Int4), ("position", SqlTypes.Int4), ("name", SqlTypes.Text),
        ("type", SqlTypes.Oid), ("modifier", SqlTypes.Int4), ("is_not_null", SqlTypes.Boolean), ("is_hidden", SqlTypes.Boolean),
        ("identity", SqlTypes.Int2), ("default", SqlTypes.Text), ("missing", SqlTypes.Text), ("sequence", SqlTypes.Int8),
        ("generated", SqlTypes.Text), ("settings", SettingCells.SettingsType), ("collation", SqlTypes.Text),
        ("is_inherited", SqlTypes.Boolean), ("dimensions", SqlTypes.Int4), ("is_virtual", SqlTypes.Boolean));

    public static readonly Table Indexes = Define(
        5, "indexes", 2, ("table", SqlTypes.Int8), ("id", SqlTypes.Int4), ("name", SqlTypes.Text), ("is_unique", SqlTypes.Boolean),
        ("is_constraint", SqlTypes.Boolean), ("columns", SqlTypes.Int4.Array), ("oid", SqlTypes.Int8), ("storage", SqlTypes.Int8),
        ("expressions", SqlTypes.Text.Array), ("classes", SqlTypes.Text.Array), ("included", SqlTypes.Int4.Array),
        ("condition", SqlTypes.Text), ("placed_by", SqlTypes.Int4.Array), ("timing", SqlTypes.Int2),
        ("is_nulls_not_distinct", SqlTypes.Boolean), ("is_hash", SqlTypes.Boolean), ("options", SqlTypes.Text.Array),
        ("data_version", SqlTypes.Text), ("marks", SqlTypes.Int4), ("method", SqlTypes.Text), ("operators", SqlTypes.Text.Array),
        ("parent", SqlTypes.Int8), ("collation_version", SqlTypes.Text), ("statistics_targets", SqlTypes.Int4.Array),
        ("settings", SqlTypes.Text.Array));

    public static readonly Table Constraints = Define(
        6, "constraints", 2, ("table", SqlTypes.Int8), ("id", SqlTypes.Int4), ("name", SqlTypes.Text), ("condition", SqlTypes.Text),
        ("oid", SqlTypes.Int8), ("is_validated", SqlTypes.Boolean), ("is_inherited", SqlTypes.Boolean),
        ("is_no_inherit", SqlTypes.Boolean));

    public static readonly Table Sequences = Define(
        7, "sequences", 1, ("id", SqlTypes.Int8), ("schema", SqlTypes.Text), ("name", SqlTypes.Text), ("start", SqlTypes.Int8),
        ("increment", SqlTypes.Int8), ("min", SqlTypes.Int8), ("max", SqlTypes.Int8), ("is_cycle", SqlTypes.Boolean),
            ("owner", SqlTypes.Int8), ("state", SqlTypes.Int8),
        ("owner_column", SqlTypes.Int4), ("type", SqlTypes.Oid), ("cache", SqlTypes.Int8), ("is_unlogged", SqlTypes.Boolean));

    public static readonly Table References = Define(
        8, "references", 2, ("table", SqlTypes.Int8), ("id", SqlTypes.Int4), ("name", SqlTypes.Text),
        ("columns", SqlTypes.Int4.Array), ("target", SqlTypes.Int8), ("target_columns", SqlTypes.Int4.Array),
        ("is_match_full", SqlTypes.Boolean), ("on_update", SqlTypes.Int2), ("on_delete", SqlTypes.Int2),
        ("on_delete_columns", SqlTypes.Int4.Array), ("timing", SqlTypes.Int2), ("is_validated", SqlTypes.Boolean), ("oid", SqlTypes.Int8),
            ("parent", SqlTypes.Int8));

    public static readonly Table Views = Define(
        LastCatalogId, "views", 1, ("id", SqlTypes.Int8), ("schema", SqlTypes.Text), ("name", SqlTypes.Text), ("query", SqlTypes.Text),
        ("columns", StoredLists.ListOf(SqlTypes.Text, SqlTypes.Oid, SqlTypes.Int4)), ("sources", SqlTypes.Int8.Array),
        ("reads", StoredLists.ListOf(SqlTypes.Int8, SqlTypes.Int4, SqlTypes.Text, SqlTypes.Boolean)), ("options", SqlTypes.Text.Array),
        ("is_materialized", SqlTypes.Boolean), ("is_populated", SqlTypes.Boolean), ("collations", SqlTypes.Text.Array),
        ("rewritten_as", SqlTypes.Int8), ("defaults", SqlTypes.Text.Array), ("revision", SqlTypes.Int8));

    public static readonly Table SequenceValues = Define(
        20, "sequence_values", 1, ("id", SqlTypes.Int8), ("last", SqlTypes.Int8), ("is_called", SqlTypes.Boolean), ("node", SqlTypes.Text),
        ("reservation", SqlTypes.Uuid));

    /// <summary>The system tables that together define a table. Their keys begin with its id.</summary>
    public static IReadOnlyList<Table> OfTables { get; } = [Tables, Columns, Indexes, Constraints, References];

    /// <summary>The slot that holds the catalog, which is the hash of an empty partition key.</summary>
    public static Slot Slot { get; } = ShardForge.Slot.OfCatalog;

    /// <summary>All rows of the catalog.</summary>
    public static PlacedRange Everything { get; } = RangeOf(Version.Id, LastCatalogId);

    public static PlacedRange RangeOf(long firstId, long lastId) => new(
        NamespaceKey.Between(KeyNamespace.Tables, IdBytes(firstId), IdBytes(lastId + 1)), new SlotRange(Slot.Value, Slot.Value));

    private static byte[] IdBytes(long id)
    {
        System.Buffers.ArrayBufferWriter<byte> bytes = new(9);
        KeyEncoding.AppendInteger(bytes, id);
        return bytes.WrittenSpan.ToArray();
    }

    public static Table Define(long id, string name, int keyColumnCount, params (string Name, SqlType Type)[] columns) => new()
    {
        Id = id,
        Schema = "shardforge",
        Name = name,
        Columns = [.. columns.Select((column, i) => new Column { Id = i + 1, Name = column.Name, Type = column.Type })],
        Indexes =
        [
            new TableIndex
            {
                Id = TableIndex.PrimaryId,
                Name = name + "_pkey",
                IsUnique = true,
                Columns = [.. Enumerable.Range(1, keyColumnCount)
                    .Select(static column => new IndexColumn(column, IsDescending: false, IsNullsFirst: false))],
            },
        ],
    };
}
