using System.Diagnostics;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Partitions;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Checks that a plan is well formed. The planner calls it after each rewrite if <see cref="Invariant.Enabled"/>.</summary>
/// <remarks>
/// An operator that reads a slot which nothing has filled gets NULL, and one that gets rows in the wrong order misses some. Neither is an
/// error at run time, so a planner bug would return wrong rows silently. The verifier follows the row through the operators and checks:
/// <list type="bullet">
/// <item>every slot that is read lies within the row, has been filled below, and was filled with the type that is read;</item>
/// <item>every input that has to be sorted promises that order (<see cref="PlanOrder"/>).</item>
/// </list>
/// A part of a statement may also read slots that the operators around it fill. These are its outer slots, and a statement has none.
/// </remarks>
internal sealed class PlanVerifier
{
    // Shared subplans and shared operands are visited once for each use, which can take exponential time. The rest goes unchecked.
    private const int OperatorsMax = 500, ExpressionSizeMax = 5_000;

    // Each level of a chain of CTEs is a part that contains all earlier ones. A tall part is verified only with its whole statement.
    private const int PartHeightMax = 40;

    private readonly RowLayout _layout;
    private readonly Dictionary<int, PlanNode> _outer = [];     // with the first operator that reads the slot
    private readonly HashSet<int> _filled = [];
    private readonly Dictionary<PlanNode, SqlType?[]> _workingRows = [];
    private int _operatorCount;

    private PlanVerifier(RowLayout layout) => _layout = layout;

    private bool HasGivenUp => _operatorCount > OperatorsMax;

    /// <summary>Verifies a whole statement. The first <paramref name="variableCount"/> slots hold the variables of a routine.</summary>
    [Conditional("SHARDFORGE_INVARIANTS")]
    public static void VerifyStatement(RowLayout layout, QueryPlan query, int variableCount = 0) =>
        Run(layout, query.Node, query.Columns.Select(static column => column.Value)).RequireOuter(slot => slot < variableCount);

    /// <summary>Verifies a part of a statement, and that it keeps its promise if it claims to be in the requested order.</summary>
    [Conditional("SHARDFORGE_INVARIANTS")]
    public static void Verify(RowLayout layout, AccessPath access, IReadOnlyList<SortKey> order)
    {
        if (access.Node.Height > PartHeightMax)
            return;
        PlanVerifier verifier = Run(layout, access.Node, []);
        verifier.RequireOuter(slot => !verifier._filled.Contains(slot));
        if (access.IsOrdered && !verifier.HasGivenUp)
            Require(PlanOrder.IsPromised(access.Node, order), access.Node, "claims an order that it does not promise");
    }

    /// <summary>Verifies a rewritten query. It may read no outer slots but those of the original and of the added conditions.</summary>
    [Conditional("SHARDFORGE_INVARIANTS")]
    public static void VerifyRewrite(RowLayout layout, QueryPlan original, PlanNode rewritten, IEnumerable<OutputColumn> columns,
        IEnumerable<BoundExpression> added, SubquerySet? steps = null)
    {
        if (rewritten.Height > PartHeightMax)
            return;
        PlanVerifier before = Run(layout, original.Node, original.Columns.Select(static column => column.Value));
        if (before.HasGivenUp || added.Any(static condition => condition.Size > ExpressionSizeMax))
            return;
        HashSet<int> known = [.. SlotFinder.All(added).Where(slot => !before._filled.Contains(slot)), .. before._outer.Keys];
        foreach (Subquery step in steps?.NeededBy(added) ?? [])
            known.UnionWith(SlotFinder.All(step.Inputs).Concat(Run(layout, step.Plan.Node, step.Outputs)._outer.Keys));
        Run(layout, rewritten, columns.Select(static column => column.Value)).RequireOuter(known.Contains);
    }

    private static PlanVerifier Run(RowLayout layout, PlanNode root, IEnumerable<BoundExpression> shown)
    {
        PlanVerifier verifier = new(layout);
        verifier.Read(root, shown, verifier.Visit(root, new SqlType?[layout.Count]));
        return verifier;
    }

    private static void Require(bool holds, PlanNode node, string problem)
    {
        if (!holds)
            throw new InvariantViolatedException($"The plan is invalid: \"{node.Describe()}\" {problem}.");
    }

    private void RequireOuter(Func<int, bool> isOuter)
    {
        foreach ((int slot, PlanNode reader) in _outer)
            Require(HasGivenUp || isOuter(slot), reader, $"reads slot {slot}, which no operator below it fills");
    }

    /// <summary>Checks an operator that is given <paramref name="seed"/>, and returns the rows that it yields.</summary>
    /// <remarks>A row has the type of each filled slot, or <see cref="SqlTypes.Unknown"/> where the operator does not declare it.</remarks>
    private SqlType?[] Visit(PlanNode node, SqlType?[] seed)
    {
        StackGuard.Check();
        if (++_operatorCount > OperatorsMax)
            return seed;
        IReadOnlyList<PlanNode> inputs = node.Inputs;
        foreach ((PlanNode input, IReadOnlyList<SortKey> order) in node.RequiredOrders)
            Require(PlanOrder.IsPromised(input, order), node, "needs an order that its input does not promise");
        switch (node)
        {
            case TableScanNode scan:
                Read(node, scan.RangeReads, seed);
                return Read(node, node.Reads, Fill(node, node.Outputs, seed));
            case ICatalogScan:
                return Read(node, node.Reads, Fill(node, node.Outputs, seed));
            case InvertedScanNode search:
                if (search.Alternatives?.Ordered is { } ordered)
                    Visit(ordered.Node, seed);
                return Read(node, node.Reads, Visit(search.Fallback, seed));
            case VectorScanNode nearest:
                return Read(node, node.Reads, Visit(nearest.Exact, seed));
            case NestedLoopNode:
                return Visit(inputs[1], Visit(inputs[0], seed));
            case IKeyedJoin join:
                return VisitJoin(node, join, seed);
            case SubqueryNode subqueries:
                return subqueries.Queries.Aggregate(Visit(inputs[0], seed), (row, query) => VisitSubquery(node, query, row));
            case SubqueryScanNode { IsMerged: false }:
                return Assign(node, Visit(inputs[0], seed), seed);
            case RecursiveUnionNode union:
                SqlType?[] first = _workingRows[union.Working] = Visit(inputs[0], seed);
                return Intersect(first, Visit(inputs[1], seed));
            case WorkTableScanNode when _workingRows.TryGetValue(node, out SqlType?[]? working):
                return working;
            case WorkTableScanNode:
                return FillAll(seed);
            case ModifyingCtesNode:
                return inputs.Select(input => Visit(input, seed)).ToArray()[0];
            case InsertNode insert:
                Require(insert.Values.Length == insert.Table.Columns.Count, node, "has another width than its table");
                return FillAll(Read(node, insert.Values, Visit(inputs[0], seed)));
            case PartitionInsertNode:
                return FillAll(Visit(inputs[0], seed));
            case UpdateNode update:
                Require(update.Values.Count == update.Table.Columns.Count, node, "has another width than its table");
                return Read(node, update.Values, Visit(inputs[0], seed));
            default:
                // Every input of a union has to fill the slots that are read above it.
                SqlType?[] input = inputs.Count == 0 ? seed : inputs.Select(each => Visit(each, seed)).Aggregate(Intersect);
                if (node is ProjectNode or SubqueryScanNode)
                    return Assign(node, input, input);
                if (node is OrderedAggregateNode groups)
                    Require(PlanOrder.AreAdjacent(inputs[0], groups.Keys), node, "needs an order that its input does not promise");
                return Fill(node, node.Outputs, Read(node, node.Reads, input));
        }
    }

    private SqlType?[] VisitJoin(PlanNode node, IKeyedJoin join, SqlType?[] seed)
    {
        SqlType?[] first = Visit(node.Inputs[0], seed), side = Read(node, join.Side.Keys, Visit(join.Side.Node, seed));

        // In an adaptive lookup the first input is the index lookup that the hash join may replace, so the probe keys come from the seed
        // row.
        SqlType?[] probing = Read(node, join.Keys, node is AdaptiveLookupNode ? seed : first);
        Require(join.Keys.Length == join.Side.Keys.Length && join.Keys.Zip(join.Side.Keys).All(
            static pair => KeyTypes.HaveSameKeys(pair.First.Type, pair.Second.Type)), node, "compares keys of different types");

        // Only the columns of the side's tables are copied into the joined row.
        SqlType?[] joined = [.. probing];
        foreach ((int slot, _) in join.Side.Tables.SelectMany(PlanNode.OutputsOf))
            joined[slot] ??= side[slot];
        Read(node, join.Conditions, joined);
        return node is AdaptiveLookupNode ? Intersect(first, joined) : joined;
    }

    private SqlType?[] VisitSubquery(PlanNode node, Subquery query, SqlType?[] row)
    {
        SqlType?[] seed = Fill(node, query.Outer.Select(static each => (each.Slot, each.Value.Type)), Read(node, query.Inputs, row));
        Read(node, query.Outputs, Visit(query.Query.Node, seed));
        return Fill(node, [(query.Slot, SqlTypes.Unknown)], row);
    }

    // Assignments to pruned slots are not checked, because their expressions may read other slots that were pruned too.
    private SqlType?[] Assign(PlanNode node, SqlType?[] input, SqlType?[] output)
    {
        (int Slot, BoundExpression Value)[] used = [.. node.Assignments.Where(each => !_layout.IsUnread(each.Slot))];
        Read(node, used.Select(static each => each.Value), input);
        return Fill(node, used.Select(static each => (each.Slot, each.Value.Type)), output);
    }

    private SqlType?[] Read(PlanNode node, IEnumerable<BoundExpression?>? expressions, SqlType?[] row)
    {
        foreach (BoundExpression? expression in expressions ?? [])
        {
            if (expression?.Size > ExpressionSizeMax)
                _operatorCount = OperatorsMax + 1;
            if (expression is not null && !HasGivenUp)
                Read(node, expression, row);
        }

        return row;
    }

    private void Read(PlanNode node, BoundExpression expression, SqlType?[] row)
    {
        foreach (BoundExpression operand in expression.Operands)
            Read(node, operand, row);
        if (expression is not SlotValue { Slot: var slot, Type: var read })
            return;
        Require((uint)slot < row.Length, node, "reads a slot outside the row");
        if (row[slot] is not { } filled)
            _outer.TryAdd(slot, node);
        else if (!AreAlike(filled, read))
            Require(holds: false, node, $"reads slot {slot} as {read.Name}, but it is filled with {filled.Name}");
    }

    // A column of USING may read an integer as a wider one, or varchar as text, because the value is the same.
    private static bool AreAlike(SqlType filled, SqlType read) => filled.Oid == read.Oid || filled == SqlTypes.Unknown
        || read == SqlTypes.Unknown || filled.Plain.Format == read.Plain.Format || KeyTypes.HaveSameKeys(filled, read);

    private SqlType?[] Fill(PlanNode node, IEnumerable<(int Slot, SqlType Type)> outputs, SqlType?[] row)
    {
        SqlType?[]? filled = null;
        foreach ((int slot, SqlType type) in outputs)
        {
            Require((uint)slot < row.Length, node, "fills a slot outside the row");
            (filled ??= [.. row])[slot] = type;
            _filled.Add(slot);
        }

        return filled ?? row;
    }

    private static SqlType?[] FillAll(SqlType?[] row) => Array.ConvertAll<SqlType?, SqlType?>(row, static type => type ?? SqlTypes.Unknown);

    private static SqlType?[] Intersect(SqlType?[] left, SqlType?[] right) =>
        [.. left.Select((type, slot) => right[slot] is null ? null : type)];
}
