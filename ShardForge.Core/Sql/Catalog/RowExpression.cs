using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Catalog;

/// <summary>An index expression or predicate, bound so that it reads a row in table column order.</summary>
/// <remarks>
/// The expression is bound and evaluated without a session, because every writer must compute the same entry for the same row.
/// </remarks>
internal abstract class RowExpression
{
    /// <summary>Creates the expression for <see cref="Bind"/>. It is set once, when the assembly is loaded.</summary>
    public static Func<Table, string, bool, EvaluationContext, RowExpression> Factory { get; set; } = null!;

    public SqlType Type => DeclaredType.Base;

    public abstract SqlType DeclaredType { get; }

    public abstract int Modifier { get; }

    /// <summary>The user-defined functions that the expression calls.</summary>
    public abstract IReadOnlyList<Routine> Routines { get; }

    /// <summary>The functions and operators that the expression calls.</summary>
    public abstract IEnumerable<SqlFunction> Calls { get; }

    /// <summary>The types of the expression and of all its parts.</summary>
    public abstract IEnumerable<SqlType> Types { get; }

    /// <summary>Whether the expression has a call that is not immutable, which older versions accepted in an index.</summary>
    public abstract bool DependsOnSession { get; }

    /// <summary>Whether the expression reads the whole row or names a table's row type, both of which ALTER TABLE would change.</summary>
    public abstract bool UsesRowType { get; }

    /// <summary>Whether a function may give another result for a value of a domain than for the same value of its base type.</summary>
    public abstract bool DependsOnDomains { get; }

    /// <summary>Whether the expression turns a float into text, in which versions before 0.6.0 chose other digits for some.</summary>
    public abstract bool PrintsFloats { get; }

    /// <summary>Whether versions before 0.7 may have given the expression another value, as they did for a numeric power.</summary>
    public abstract bool HasCorrectedResults { get; }

    /// <summary>Whether the expression casts to a domain, or calls a function that may do so.</summary>
    public abstract bool MayCheckDomains { get; }

    /// <summary>The settings that the expression may read, although it counts as immutable.</summary>
    public abstract SettingDependence Dependence { get; }

    /// <summary>Binds an expression with the default settings, or with those of <see cref="IndexSettings.ToContext"/>.</summary>
    public static RowExpression Bind(Table table, string text, bool isCondition, EvaluationContext? settings = null) =>
        Factory(table, text, isCondition, settings ?? EvaluationContext.Default);

    public static SqlException NotImmutable(bool isCondition) => new(SqlState.InvalidObjectDefinition,
        $"functions in index {(isCondition ? "predicate" : "expression")} must be marked IMMUTABLE");

    /// <summary>Returns the expression as the release that has built its index computes it.</summary>
    /// <param name="keepsDomains">False to compute it from the base types of the columns.</param>
    /// <param name="keepsFormerResults">See <see cref="EvaluationContext.KeepsFormerResults"/>.</param>
    public abstract RowExpression AsBuilt(bool keepsDomains, bool keepsFormerResults);

    public abstract SqlValue Evaluate(SqlValue[] row);

    /// <summary>Returns the expression as an error message shows the key of an index.</summary>
    public abstract string Print(EvaluationContext context);
}
