using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A candidate search of one inverted index: the conditions that its operator classes serve.</summary>
internal sealed class InvertedPath
{
    // Whoever creates such an index mostly searches for rare things. An execution notices common ones (SearchAlternatives).
    private const double SearchFraction = 0.002;

    // A range of tokens is read again for each block of rows, so it has to be narrow.
    private const double RangeFractionMax = 0.05;

    // Such an expression is usually to_tsvector, which takes far longer than reading the row.
    private const double ExpressionFactor = 10;

    private readonly TableItem _item;
    private readonly EvaluationContext _context;

    public InvertedPath(PlanContext plan, TableItem item, IndexMatch match, IReadOnlyList<BoundExpression> conditions)
    {
        (_item, Match, _context) = (item, match, plan.Evaluation);
        Conditions = [.. conditions.Select(condition => (condition, FindTerm(condition)))];
        Selectivity selectivity = new(plan, [item]);
        foreach (IGrouping<TokenColumn, int> bounds in Enumerable.Range(0, Conditions.Length)
            .Where(i => Conditions[i].Term is OperatorTerm { Symbol: "<" or "<=" or ">" or ">=" })
            .ToLookup(i => ((OperatorTerm)Conditions[i].Term!).Column))
        {
            foreach (int i in selectivity.Of(bounds.Select(i => Conditions[i].Condition)) > RangeFractionMax ? bounds.ToArray() : [])
                Conditions[i].Term = null;
        }

        ILookup<bool, BoundExpression> used = Conditions.Where(static each => each.Term is not null)
            .ToLookup(static each => each.Term is OperatorTerm { Column.Tokenizer: ScalarTokenizer }, static each => each.Condition);
        Used = [.. used[true], .. used[false]];
        Fraction = selectivity.Of(used[true]) * (used[false].Any() ? SearchFraction / used[false].Count() : 1);
    }

    public IndexMatch Match { get; }

    /// <summary>All conditions, each with its term if the index serves it.</summary>
    public (BoundExpression Condition, SearchTerm? Term)[] Conditions { get; }

    public List<BoundExpression> Used { get; }

    /// <summary>The estimated fraction of the table's rows that the search finds.</summary>
    public double Fraction { get; }

    /// <summary>The factor on the cost of a scan that checks the conditions instead, and so computes the index's expressions.</summary>
    public double ScanFactor => Match.Layout.Index.Columns.Any(static column => column.Expression is not null) ? ExpressionFactor : 1;

    private SearchTerm? FindTerm(BoundExpression condition)
    {
        switch (StackGuard.Descend(condition))
        {
            case LogicValue logic:
                SearchTerm?[] parts = [.. logic.Operands.Select(FindTerm)];
                return parts.Count(static part => part is not null) >= (logic.IsAnd ? 1 : parts.Length)
                    ? new LogicTerm(logic.IsAnd, parts) : null;
            case FunctionValue { Operands: [var left, var right] } call when IsKnown(call.Function):
                return FindTerm(left, call.Function.Name, right, isAny: false)
                    ?? FindTerm(right, CommutatorOf(call.Function.Name), left, isAny: false);
            case ArrayComparisonValue { IsAll: false, Operands: [var left, var array] } any when IsKnown(any.Comparison):
                return FindTerm(left, any.Comparison.Name, array, isAny: true);
            default:
                return null;
        }
    }

    private OperatorTerm? FindTerm(BoundExpression value, string symbol, BoundExpression argument, bool isAny) =>
        !_item.IsKnownBeforeScan(argument) ? null : Match.Layout.Inverted!.Columns
            .Where(column => column.Tokenizer.Serves(symbol, column.Type, isAny ? argument.Type.Element! : argument.Type)
                && Match.IsColumn(column.Position, value))
            .Select(column => new OperatorTerm(column, value, symbol, argument, isAny)).FirstOrDefault(MayHaveTokens);

    private bool MayHaveTokens(OperatorTerm term)
    {
        try
        {
            return term.Argument is not ConstantValue || !term.Evaluate([], StatementRun.For(_context)).IsAll;
        }
        catch (SqlException)
        {
            return false;
        }
    }

    private static bool IsKnown(SqlFunction function) => function.Schema is null || function.Extension is not null;

    /// <summary>Returns the operator that gives the same result with the operands exchanged, or an empty text if there is none.</summary>
    private static string CommutatorOf(string symbol) => symbol switch
    {
        "=" or "&&" or "%" or "@@" or "@@@" or "-|-" => symbol,
        "@>" or "<@" or "<%" or "<<%" or "<" or ">" or "<<" or ">>" => Mirror(string.Concat(symbol.Reverse())),
        "<=" or ">=" or "<<=" or ">>=" => Mirror(symbol),
        _ => "",
    };

    private static string Mirror(string symbol) =>
        string.Concat(symbol.Select(static each => each switch { '<' => '>', '>' => '<', _ => each }));
}
