using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Builds the plans that a planner bug could produce. Each would return wrong rows without any error.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class PlanVerifierTests
{
    private readonly RowLayout _layout = new();
    private readonly ScopeTable _left, _right;
    private readonly SlotValue _a, _b;

    public PlanVerifierTests()
    {
        _left = new ScopeTable("l", [new ScopeColumn(_layout, "a", SqlTypes.Int8, TypeModifier.None)]);
        _right = new ScopeTable("r", [new ScopeColumn(_layout, "b", SqlTypes.Int8, TypeModifier.None)]);
        (_a, _b) = (_left.Columns[0].Read("l"), _right.Columns[0].Read("r"));
    }

    [SetUp]
    public void RequireInvariants() => Assume.That(Invariant.Enabled, "This build has no plan verifier.");

    [Test]
    public void A_slot_must_be_filled_below_the_operator_that_reads_it()
    {
        Verify(Sorted(Values(_a, 1), _a), _a);
        AssertRejected(() => Verify(Sorted(Values(_a, 1), _b), _a), "\"Sort\" reads slot 1, which no operator below it fills");
        AssertRejected(() => Verify(Values(_a, 1), _b), "reads slot 1");
    }

    [Test]
    public void A_slot_must_be_filled_by_every_branch_of_a_union() =>
        AssertRejected(() => Verify(new AppendNode([Values(_a, 1), Values(_b, 1)]), _a), "reads slot 0");

    [Test]
    public void A_slot_must_lie_within_the_row_and_have_the_type_that_is_read()
    {
        AssertRejected(() => Verify(Values(_a, 1), new SlotValue(SqlTypes.Int8, TypeModifier.None, 2)), "outside the row");
        AssertRejected(() => Verify(Values(_a, 1), new SlotValue(SqlTypes.Text, TypeModifier.None, _a.Slot)), "but it is filled with");
    }

    [Test]
    public void A_hash_join_passes_on_only_the_columns_of_its_tables()
    {
        Verify(new HashJoinNode(Values(_a, 1), [_a], new JoinSide(Values(_b, 1), [_b], [_right]), []), _b);
        AssertRejected(() => Verify(new HashJoinNode(Values(_a, 1), [_a], new JoinSide(Values(_b, 1), [_b], []), []), _b), "reads slot 1");
        AssertRejected(() => Verify(new HashJoinNode(Values(_a, 1), [_b], new JoinSide(Values(_b, 1), [_a], [_right]), []), _a), "reads");
    }

    [Test]
    public void A_merge_join_needs_both_inputs_in_ascending_order()
    {
        Verify(MergeJoin(Sorted(Values(_a, 1), _a), Sorted(Values(_b, 1), _b)), _b);
        AssertRejected(() => Verify(MergeJoin(Values(_a, 1), Sorted(Values(_b, 1), _b)), _b), "needs an order");
        PlanNode descending = new SortNode(Values(_b, 1), [new SortKey(_b, IsDescending: true, IsNullsFirst: false)]);
        AssertRejected(() => Verify(MergeJoin(Sorted(Values(_a, 1), _a), descending), _b), "needs an order");
    }

    [Test]
    public void A_hash_join_keeps_an_order_only_if_it_is_told_to()
    {
        PlanVerifier.Verify(_layout, Ordered(keepsOrder: true), [SortKey.Ascending(_a)]);
        AssertRejected(() => PlanVerifier.Verify(_layout, Ordered(keepsOrder: false), [SortKey.Ascending(_a)]), "claims an order");

        AccessPath Ordered(bool keepsOrder) => new(
            new HashJoinNode(Sorted(Values(_a, 1), _a), [_a], new JoinSide(Values(_b, 1), [_b], [_right]), []) { KeepsOrder = keepsOrder },
            Rows: 1, Cost: 1)
        { IsOrdered = true };
    }

    [Test]
    public void A_rewrite_must_not_lose_the_source_of_a_column()
    {
        QueryPlan original = new(Values(_a, 1), [new OutputColumn("a", _a)], IsCorrelated: false);
        AssertRejected(() => PlanVerifier.VerifyRewrite(_layout, original, new SingleRowNode(), original.Columns, []), "reads slot 0");
    }

    [TestCase(true)]
    [TestCase(false)]
    public void A_merge_join_asserts_the_order_of_the_rows_that_it_gets(bool isLeftUnsorted)
    {
        PlanNode join = isLeftUnsorted ? MergeJoin(Values(_a, 2, 1), Values(_b, 1, 2)) : MergeJoin(Values(_a, 1, 2), Values(_b, 2, 1));
        Assert.That(async () => await join.ReadAsync(StatementRun.For(EvaluationContext.Default), new SqlValue[2]).ToListAsync(),
            Throws.InstanceOf<InvariantViolatedException>());
    }

    private static ValuesNode Values(SlotValue column, params long[] values) =>
        new([.. values.Select(value => new BoundExpression[] { new ConstantValue(column.Type, SqlValue.From(value)) })], [column.Slot]);

    private static SortNode Sorted(PlanNode input, SlotValue key) => new(input, [SortKey.Ascending(key)]);

    private static void AssertRejected(Action verify, string problem) =>
        Assert.That(() => verify(), Throws.InstanceOf<InvariantViolatedException>().With.Message.Contains(problem));

    private MergeJoinNode MergeJoin(PlanNode left, PlanNode right) =>
        new(left, _a, new JoinSide(right, [_b], [_right]), [], isOuter: false);

    private void Verify(PlanNode plan, BoundExpression shown) =>
        PlanVerifier.VerifyStatement(_layout, new QueryPlan(plan, [new OutputColumn("x", shown)], IsCorrelated: false));
}
