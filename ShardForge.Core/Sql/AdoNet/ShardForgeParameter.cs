using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Session;

namespace ShardForge.Sql;

/// <summary>A command parameter, either named (<c>@name</c>, <c>:name</c>) or, if it has no name, positional (<c>$1</c>).</summary>
/// <remarks>
/// The SQL type is inferred from the .NET value, unless <see cref="DbType"/> is set. A string is converted to the type that the statement
/// expects.
/// </remarks>
public sealed class ShardForgeParameter : DbParameter
{
    private DbType? _type;
    private string _name = "";

    /// <summary>Creates a parameter without a name and without a value.</summary>
    public ShardForgeParameter()
    {
    }

    /// <summary>Creates a parameter with a value.</summary>
    /// <param name="parameterName">The name, with or without its <c>@</c> or <c>:</c> prefix, or null for a positional parameter.</param>
    /// <param name="value">The value. Both null and <c>DBNull.Value</c> mean SQL NULL.</param>
    public ShardForgeParameter(string? parameterName, object? value)
    {
        ParameterName = parameterName;
        Value = value;
    }

    /// <inheritdoc/>
    public override DbType DbType
    {
        get => _type ?? DbType.Object;
        set => _type = value;
    }

    /// <summary>Always <c>ParameterDirection.Input</c>. Setting another value throws <see cref="NotSupportedException"/>.</summary>
    public override ParameterDirection Direction
    {
        get => ParameterDirection.Input;
        set
        {
            if (value != ParameterDirection.Input)
                throw new NotSupportedException("A parameter can only be an input.");
        }
    }

    /// <inheritdoc/>
    public override bool IsNullable { get; set; } = true;

    /// <inheritdoc/>
    [AllowNull]
    public override string ParameterName
    {
        get => _name;
        set => _name = value ?? "";
    }

    /// <inheritdoc/>
    public override int Size { get; set; }

    /// <inheritdoc/>
    [AllowNull]
    public override string SourceColumn { get; set => field = value ?? ""; } = "";

    /// <inheritdoc/>
    public override bool SourceColumnNullMapping { get; set; }

    /// <inheritdoc/>
    public override object? Value { get; set; }

    /// <summary>The name without its <c>@</c>, <c>:</c> or <c>$</c> prefix.</summary>
    internal string PlainName => _name.TrimStart('@', ':', '$');

    /// <inheritdoc/>
    public override void ResetDbType() => _type = null;

    internal StatementParameter ToStatement() => ClrValues.ToParameter(Value, _type is DbType.Object ? null : _type);
}
