using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system table that stores publications, from feature level 6.</summary>
internal static class PublicationTable
{
    private static readonly SqlType s_members = StoredLists.ListOf(SqlTypes.Int8, SqlTypes.Int8);

    public static readonly Table Table = SystemTables.Define(68, "publications", 1, ("id", SqlTypes.Int8), ("name", SqlTypes.Text),
        ("is_of_all_tables", SqlTypes.Boolean), ("actions", SqlTypes.Int2), ("is_via_root", SqlTypes.Boolean), ("tables", s_members),
        ("schemas", s_members));

    public static StoredEntry RowOf(Publication publication) => SecurityTables.Row(Table, Number(publication.Id), Text(publication.Name),
        Flag(publication.IsOfAllTables), Number((long)publication.Actions), Flag(publication.IsViaRoot), Pack(publication.Tables),
        Pack(publication.Schemas));

    public static Publication FromRow(SqlValue[] row) => new(row[0].Integer, row[1].Text)
    {
        IsOfAllTables = row[2].Boolean,
        Actions = (PublishedActions)row[3].Integer,
        IsViaRoot = row[4].Boolean,
        Tables = Unpack(row[5]),
        Schemas = Unpack(row[6]),
    };

    private static SqlValue Pack(ImmutableSortedDictionary<long, long> members) =>
        StoredLists.Pack(members, static member => [Number(member.Key), Number(member.Value)]);

    private static ImmutableSortedDictionary<long, long> Unpack(SqlValue list) =>
        StoredLists.Unpack(list, static fields => KeyValuePair.Create(fields[0].Integer, fields[1].Integer)).ToImmutableSortedDictionary();
}
