using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The kind of object that an OID alias type such as regclass refers to.</summary>
internal enum NamedKind
{
    Relation,
    Type,
    Schema,
    Role,
    Collation,

    /// <summary>A function by its name alone: <c>regproc</c>.</summary>
    Function,

    /// <summary>A function with its argument types: <c>regprocedure</c>.</summary>
    Procedure,

    /// <summary>An operator with its operand types: <c>regoperator</c>.</summary>
    Operator,

    /// <summary>An operator by its symbol alone: <c>regoper</c>.</summary>
    Symbol,
}

/// <summary>
/// The formats of the OID alias types, whose values are read and shown as object names, as in <c>'public.users'::regclass</c>.
/// </summary>
internal sealed class ObjectNameFormat(NamedKind kind) : OidFormat(NameOf(kind))
{
    private readonly NamedKind _kind = kind;

    private static string NameOf(NamedKind kind) => kind switch
    {
        NamedKind.Relation => "regclass",
        NamedKind.Schema => "regnamespace",
        NamedKind.Function => "regproc",
        NamedKind.Procedure => "regprocedure",
        NamedKind.Symbol => "regoper",
        _ => "reg" + kind.ToString().ToLowerInvariant(),
    };

    /// <summary>Resolves a name to an OID. A number is accepted without a lookup, and <c>-</c> means OID 0.</summary>
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string trimmed = text.Trim();
        if (trimmed == "-")
            return SqlValue.From(0L);
        if (trimmed.Length > 0 && !trimmed.AsSpan().ContainsAnyExceptInRange('0', '9'))
            return base.Parse(trimmed, context);
        return context.Host is { } server
            ? SqlValue.From((long)server.GetOid(_kind, trimmed, context))
            : throw new SqlException(SqlState.UndefinedObject, $"{NameOf(_kind)} \"{text}\" does not exist");
    }

    public override string Format(SqlValue value, EvaluationContext context) => value.Integer == 0
        ? "-"
        : context is { Host: null, Frame: not null } ? throw SqlException.NotSupported($"The text of a {NameOf(_kind)} in an index")
        : context.Host?.FindName(_kind, (uint)value.Integer, context) ?? value.Integer.ToString(CultureInfo.InvariantCulture);
}
