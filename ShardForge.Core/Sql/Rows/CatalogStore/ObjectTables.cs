using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;
using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system tables that store types, routines, extensions and comments, and the conversion to and from their rows.</summary>
/// <remarks><code>
/// 40 types        (id)                    schema, name, kind, labels, parts, not null, default, checks, collations, ids of the parts,
///                                         numbers of the dropped parts
/// 41 routines     (id)                    schema, name, parameters, result, body, attributes
/// 42 extensions   (id)                    schema, name
/// 43 comments     (class, oid, column)    text
/// 44 temporary    (schema)                the lease of the node whose session owns the schema
/// </code>
/// Every change to these tables creates a new catalog version.
/// </remarks>
internal static class ObjectTables
{
    private static readonly SqlType s_labels = ListOf(SqlTypes.Int8, SqlTypes.Text, SqlTypes.Int8, SqlTypes.Float8);
    private static readonly SqlType s_parts = ListOf(SqlTypes.Text, SqlTypes.Oid, SqlTypes.Int4);
    private static readonly SqlType s_checks = ListOf(SqlTypes.Int8, SqlTypes.Text, SqlTypes.Text, SqlTypes.Boolean);
    private static readonly SqlType s_parameters = ListOf(SqlTypes.Text, SqlTypes.Int2, SqlTypes.Oid, SqlTypes.Text);

    public static readonly Table Types = Define(40, "types", ("kind", SqlTypes.Int2), ("labels", s_labels), ("parts", s_parts),
        ("is_not_null", SqlTypes.Boolean), ("default", SqlTypes.Text), ("checks", s_checks), ("collations", SqlTypes.Text.Array),
        ("part_ids", SqlTypes.Int8.Array), ("dropped_numbers", SqlTypes.Int4.Array));

    public static readonly Table Routines = Define(41, "routines", ("is_procedure", SqlTypes.Boolean), ("parameters", s_parameters),
        ("result", SqlTypes.Oid), ("returns_set", SqlTypes.Boolean), ("body", SqlTypes.Text), ("body_kind", SqlTypes.Int2),
        ("volatility", SqlTypes.Int2), ("is_strict", SqlTypes.Boolean), ("is_security_definer", SqlTypes.Boolean),
        ("search_path", SqlTypes.Text.Array), ("parallel", SqlTypes.Int2), ("cost", SqlTypes.Float8), ("rows", SqlTypes.Float8),
        ("is_leakproof", SqlTypes.Boolean), ("extension", SqlTypes.Text),
        ("is_procedural", SqlTypes.Boolean), ("settings", ListOf(SqlTypes.Text, SqlTypes.Text)),
        ("parts", ListOf(SqlTypes.Text, SqlTypes.Text, SqlTypes.Oid)), ("prefers_built_in_names", SqlTypes.Boolean));

    public static readonly Table Extensions = Define(42, "extensions");

    public static readonly Table Comments = SystemTables.Define(
        43, "comments", 3, ("class", SqlTypes.Text), ("oid", SqlTypes.Oid), ("column", SqlTypes.Int4), ("text", SqlTypes.Text));

    public static readonly Table Temporary = SystemTables.Define(44, "temporary", 1, ("schema", SqlTypes.Text), ("lease", SqlTypes.Uuid));

    public static IReadOnlyList<Table> All { get; } = [Types, Routines, Extensions, Comments, Temporary];

    private static Table Define(long id, string name, params (string Name, SqlType Type)[] columns) =>
        SystemTables.Define(id, name, 1, [("id", SqlTypes.Int8), ("schema", SqlTypes.Text), ("name", SqlTypes.Text), .. columns]);

    private static string? TextOf(SqlValue value) => value.IsNull ? null : value.Text;

    public static StoredEntry RowOf(CommentKey key, string? text) =>
        SecurityTables.Row(Comments, Text(key.Class), Number(key.Oid), Number(key.Column), Text(text));

    public static StoredEntry RowOf(SchemaObject defined) => defined switch
    {
        UserType type => Row(Types, type, Number((long)type.Kind),
            Pack(type.Labels, static label => [Number(label.Id), Text(label.Name), Number(label.Order), SqlValue.From(label.SortOrder)]),
            Pack(type.Parts, static part => [Text(part.Name), Number(part.Type), Number(part.Modifier)]),
            Flag(type.IsNotNull), Text(type.Default),
            Pack(type.Checks, static check => [Number(check.Id), Text(check.Name), Text(check.Condition), Flag(check.IsValidated)]),
            Collation.StoreAll(type.Parts.Select(static part => part.Collation)),
            type.Parts is [{ Id: not null }, ..] ? Cell.Array(SqlTypes.Int8, type.PartIds.Select(static id => Number(id))) : SqlValue.Null,
            type.DroppedNumbers is [] ? SqlValue.Null : Cell.Array(SqlTypes.Int4, type.DroppedNumbers.Select(static n => Number(n)))),
        EventTrigger trigger => EventTriggerTable.RowOf(trigger),
        Publication publication => PublicationTable.RowOf(publication),
        CollationDefinition collation => CollationTable.RowOf(collation),
        Routine routine => Row(Routines, routine, Flag(routine.IsProcedure),
            Pack(routine.Parameters, static each => [Text(each.Name), Number((long)each.Mode), Number(each.Type), Text(each.Default)]),
            Number(routine.Result), Flag(routine.ReturnsSet), Text(routine.Body), Number((long)routine.BodyKind),
            Number((long)routine.Volatility), Flag(routine.IsStrict), Flag(routine.IsSecurityDefiner),
            routine.SearchPath is { } path ? Cell.Array(SqlTypes.Text, path.Select(Text)) : SqlValue.Null, Number(routine.Parallel),
            SqlValue.From(routine.Cost), SqlValue.From(routine.Rows), Flag(routine.IsLeakproof), Text(routine.Extension),
            routine.IsProcedural ? Flag(true) : SqlValue.Null,
            routine.Settings.Count == 0 ? SqlValue.Null : Pack(routine.Settings, static each => [Text(each.Name), Text(each.Value)]),
            routine.Parts.Count == 0 ? SqlValue.Null
                : Pack(routine.Parts, static each => [Text(each.Role), Text(each.Text), Number(each.Oid)]),
            routine.PrefersBuiltInNames ? Flag(true) : SqlValue.Null),
        TextSearchObject item => TextSearchTables.RowOf(item),
        _ => Row(Extensions, defined),
    };

    private static StoredEntry Row(Table table, SchemaObject defined, params SqlValue[] rest) =>
        SecurityTables.Row(table, [Number(defined.Id), Text(defined.Schema), Text(defined.Name), .. rest]);

    public static UserType ToType(SqlValue[] row) => new(row[0].Integer, row[1].Text, row[2].Text, (UserTypeKind)row[3].Integer)
    {
        Labels = Unpack(row[4], static label => new EnumLabel(label[0].Integer, label[1].Text, label[2].Integer, (float)label[3].Float)),
        Parts = [.. Unpack(row[5], static part => new TypePart(part[0].Text, (uint)part[1].Integer, (int)part[2].Integer))
            .Select((part, i) => part with
            {
                Collation = Collation.LoadAt(row[9], i),
                Id = row[10].IsNull ? null : row[10].Array.Elements[i].Integer,
            })],
        DroppedNumbers = row[11].IsNull ? [] : [.. row[11].Array.Elements.Select(static number => (int)number.Integer)],
        IsNotNull = row[6].Boolean,
        Default = TextOf(row[7]),
        Checks = Unpack(row[8], static check => new DomainCheck(check[0].Integer, check[1].Text, check[2].Text, check[3].Boolean)),
    };

    public static Routine ToRoutine(SqlValue[] row) => new(row[0].Integer, row[1].Text, row[2].Text)
    {
        IsProcedure = row[3].Boolean,
        Parameters = Unpack(row[4],
            static each => new RoutineParameter(each[0].Text, (ParameterMode)each[1].Integer, (uint)each[2].Integer, TextOf(each[3]))),
        Result = (uint)row[5].Integer,
        ReturnsSet = row[6].Boolean,
        Body = row[7].Text,
        BodyKind = (RoutineBodyKind)row[8].Integer,
        Volatility = (Volatility)row[9].Integer,
        IsStrict = row[10].Boolean,
        IsSecurityDefiner = row[11].Boolean,
        SearchPath = row[12].IsNull ? null : [.. row[12].Array.Elements.Select(static schema => schema.Text)],
        Parallel = (char)row[13].Integer,
        Cost = row[14].Float,
        Rows = row[15].Float,
        IsLeakproof = row[16].Boolean,
        Extension = TextOf(row[17]),
        IsProcedural = !row[18].IsNull,
        Settings = row[19].IsNull ? [] : [.. Unpack(row[19], static each => new RoutineSetting(each[0].Text, each[1].Text))
            .Where(static setting => !SessionSettings.WasRemoved(setting.Name))],
        Parts = row[20].IsNull ? [] : Unpack(row[20], static each => new RoutinePart(each[0].Text, each[1].Text, (uint)each[2].Integer)),
        PrefersBuiltInNames = !row[21].IsNull,
    };

    public static StoredEntry RowOfTemporarySchema(string schema, Guid lease) =>
        SecurityTables.Row(Temporary, SqlValue.From(schema), SqlValue.From(lease));
}
