using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>An operator class that an extension brings. <paramref name="Method"/> is the index method, such as <c>gin</c>.</summary>
internal sealed record ExtensionOperatorClass(string Name, string Method, SqlType Type, bool IsDefault);

/// <summary>The code of an extension that is part of the library, and whose objects exist only after CREATE EXTENSION.</summary>
/// <remarks>
/// The types and functions here are templates, which are the same on every node. CREATE EXTENSION stores a type and a routine for each in
/// the catalog, and these have their own OIDs and a schema. Operators, aggregates, casts and operator classes are not stored: they exist
/// while the extension does. <paramref name="define"/> registers the functions and operators.
/// </remarks>
internal sealed class BuiltInExtension(string name, string version, string comment, Action<FunctionCatalog> define)
{
    private readonly Lazy<FunctionCatalog> _functions = new(() => new FunctionCatalog(define));

    public string Name => name;

    public string Version => version;

    public string Comment => comment;

    public FunctionCatalog Functions => _functions.Value;

    /// <summary>The extension that has to be installed first, or null.</summary>
    public BuiltInExtension? Required { get; init; }

    public IReadOnlyList<SqlType> Types { get; init; } = [];

    public IReadOnlyList<SqlCast> Casts { get; init; } = [];

    public IReadOnlyList<ExtensionOperatorClass> OperatorClasses { get; init; } = [];

    /// <summary>Defines the template of a type. Nodes send its OID to each other, so it must never change.</summary>
    public static SqlType DefineType(string name, uint oid, TypeFormat format, TypeCategory category = TypeCategory.User) => new()
    {
        Schema = "public",
        Name = name,
        DisplayName = name,
        Oid = oid,
        ArrayOid = oid + 1,
        Category = category,
        Format = format,
    };
}
