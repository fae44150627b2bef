using ShardForge.Sql.Types.Cubes;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.Ltrees;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The extensions that CREATE EXTENSION can install.</summary>
internal static class BuiltInExtensions
{
    private const uint FirstOperatorClassOid = 15_100;

    public static IReadOnlyList<BuiltInExtension> All { get; } =
    [
        ExtensionFunctions.Uuid,
        ExtensionFunctions.Crypto,
        ExtensionFunctions.Statements,
        Citext.Extension,
        IntArrays.Extension,
        TrigramFunctions.Extension,
        OperatorClasses.BtreeGin,
        OperatorClasses.BtreeGist,
        Unaccent.Extension,
        ExtensionFunctions.ModificationTime,
        HstoreFunctions.Extension,
        LtreeFunctions.Extension,
        FuzzyMatching.Extension,
        ExtensionFunctions.SampleRows,
        CubeFunctions.Extension,
        EarthDistances.Extension,
        ExtensionFunctions.PivotTables,
        VectorExtension.Extension,
    ];

    private static readonly SqlType[] s_types = [.. All.SelectMany(static each => each.Types)];

    private static readonly ExtensionOperatorClass[] s_classes = [.. All.SelectMany(static each => each.OperatorClasses)];

    public static BuiltInExtension? Find(string name) => All.FirstOrDefault(each => each.Name == name);

    /// <summary>Finds the template of a type by its name, which is unique among all extensions.</summary>
    public static SqlType? FindType(string name) => Array.Find(s_types, type => type.Name == name);

    /// <summary>Finds the template of a type or of its array type.</summary>
    public static SqlType? FindType(uint oid) =>
        Array.Find(s_types, type => type.Oid == oid) ?? Array.Find(s_types, type => type.ArrayOid == oid)?.Array;

    public static BuiltInExtension OwnerOfType(string name) => All.First(each => each.Types.Any(type => type.Name == name));

    public static uint OidOf(ExtensionOperatorClass operators) => FirstOperatorClassOid + (uint)Array.IndexOf(s_classes, operators);
}
