using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>
/// The <c>pg_type</c> columns that describe how PostgreSQL stores a built-in type. Clients read them, but rarely depend on them.
/// </summary>
/// <remarks>
/// <paramref name="Functions"/> lists input, output, receive, send, typmod in, typmod out, analyze and subscript, with "-" for none.
/// </remarks>
internal sealed record BaseType(
    uint Oid, short Length, bool IsByValue, char Alignment, char Storage, IReadOnlyList<string> Functions, uint Collation,
    uint OperatorClass, string OperatorClassName)
{
    private static readonly Dictionary<uint, BaseType> s_byOid = DataFile.ReadLines("BaseTypes.txt").Select(Parse)
        .ToDictionary(static type => type.Oid);

    public static IReadOnlyCollection<BaseType> All => s_byOid.Values;

    /// <summary>The entry for pseudo-types, which no column can have.</summary>
    private static readonly BaseType s_none = new(0, 4, IsByValue: true, 'i', 'p', ["-", "-", "-", "-", "-", "-", "-", "-"], 0, 0, "-");

    private static readonly string[] s_arrayFunctions =
        ["array_in", "array_out", "array_recv", "array_send", "-", "-", "array_typanalyze", "array_subscript_handler"];

    public static BaseType Of(SqlType type)
    {
        if (s_byOid.TryGetValue(type.Oid, out BaseType? found))
            return found;
        if (type is { IsArray: false, Parent: { } parent } && Of(parent) is var inherited)
            return inherited with
            {
                Functions =
                ["domain_in", inherited.Functions[1], "domain_recv", inherited.Functions[3], "-", "-", "-", "-"]
            };
        if (type is { IsArray: false, Template: { } template })
        {
            ExtensionOperatorClass? operators = BuiltInExtensions.OwnerOfType(type.Name).OperatorClasses
                .FirstOrDefault(each => each is { Method: "btree", IsDefault: true } && each.Type == template);
            return s_byOid[type.IsString ? SqlTypes.Text.Oid : SqlTypes.Bytea.Oid] with
            {
                OperatorClass = operators is null ? 0 : BuiltInExtensions.OidOf(operators),
                OperatorClassName = operators?.Name ?? "-",
            };
        }

        if (type.RangeElement is { } subtype)
            return s_byOid[(Of(subtype).Alignment == 'd' ? SqlTypes.TsRange : SqlTypes.NumRange).Oid];
        if (type.Category is TypeCategory.Enum or TypeCategory.Composite)
            return s_byOid[type.IsRow ? SqlTypes.Record.Oid : SqlTypes.AnyEnum.Oid];
        return type.Element is { } element && Of(element) is var inner
            ? new BaseType(type.Oid, -1, IsByValue: false, inner.Alignment == 'd' ? 'd' : 'i', 'x', s_arrayFunctions, inner.Collation,
                10_000,
                "array_ops")
            : s_none;
    }

    private static BaseType Parse(string line)
    {
        string[] words = line.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return new BaseType(
            DataFile.ToOid(words[0]), short.Parse(words[2], CultureInfo.InvariantCulture), words[3] == "t", words[4][0], words[5][0],
            words[6..14], DataFile.ToOid(words[14]), DataFile.ToOid(words[15]), words[16]);
    }
}
