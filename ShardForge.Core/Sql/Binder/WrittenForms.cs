using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder;

/// <summary>Makes the binder keep the form that PostgreSQL stores, for expressions that are to be printed and never evaluated.</summary>
/// <remarks><c>60 * 60</c> is not folded, and <c>a not in (1, 2)</c> becomes <c>a &lt;&gt; all (array[1, 2])</c>.</remarks>
internal sealed class WrittenForms
{
    /// <summary>Whether constants are folded all the same, so that two spellings of a value compare as equal.</summary>
    public bool Folds { get; set; }

    /// <summary>The syntax of each bound expression, which tells <c>trim(a)</c> from <c>btrim(a)</c>, for example.</summary>
    public Dictionary<BoundExpression, Expression> Syntax { get; } = [];

    /// <summary>The literals that keep the type <c>unknown</c> in PostgreSQL, as in <c>concat(a, 'x')</c>.</summary>
    public HashSet<BoundExpression> Untyped { get; } = [];
}
