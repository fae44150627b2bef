using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Calls a sequence function such as <c>nextval</c>, and returns one row with the result. The first argument, if any, is the sequence's
/// OID.
/// </summary>
internal sealed class SequenceNode(string function, BoundExpression[] arguments, int slot) : PlanNode, ICallNode
{
    /// <summary>The pseudo function name for reading a sequence as a table.</summary>
    public const string State = "Sequence Scan";

    public int IsCalledSlot { get; init; }

    /// <summary>The oid of the sequence if this is <c>nextval</c> of a constant, and otherwise null.</summary>
    public uint? NextOf =>
        function == "nextval" && arguments is [ConstantValue { Value.IsNull: false } oid] ? (uint)oid.Value.Integer : null;

    public override IEnumerable<(int Slot, SqlType Type)> Outputs =>
        function == State ? [(slot, SqlTypes.Int8), (IsCalledSlot, SqlTypes.Boolean)] : [(slot, SqlTypes.Int8)];

    public override string Describe() => function;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = await CallAsync(row, run).ConfigureAwait(false);
        yield return [row];
    }

    public async ValueTask<SqlValue> CallAsync(SqlValue[] row, StatementRun run)
    {
        InlineArray3<SqlValue> values = default;
        bool hasNull = false;
        for (int i = 0; i < arguments.Length; i++)
            hasNull |= (values[i] = arguments[i].Evaluate(row, run)).IsNull;
        if (hasNull)
            return SqlValue.Null;
        IExecutorSession session = run.Session;
        Sequence? sequence = arguments.Length == 0 ? null : Find((uint)values[0].Integer, run.Context);
        switch (function)
        {
            case "nextval" or "setval" when session.Transaction.IsReadOnly && !SchemaNames.IsTemporary(sequence!.Schema):
                throw ITransactionBlock.ReadOnly($"{function}()");
            case "nextval":
                return SqlValue.From(await session.Sequences.NextAsync(sequence!, run.Cancellation).ConfigureAwait(false));
            case "setval":
                SequenceState set = new(values[1].Integer, IsCalled: arguments.Length == 2 || values[2].Boolean);
                await session.Sequences.SetAsync(sequence!, set, run.Context.Server!.Catalog, run.Cancellation).ConfigureAwait(false);
                return values[1];
            case "currval" or "lastval":
                if (sequence is null && session.Sequences.LastSequence is { } last)
                {
                    if (!run.Context.Server!.Catalog.Contents.Sequences.ContainsKey(last)
                        && run.Transaction.Catalog?.Contents.Sequences.ContainsKey(last) != true)
                        throw SessionSequences.NoLastValue();
                    Authorization.Check(run.Context, last, Privileges.Usage | Privileges.Select);
                }

                return SqlValue.From(session.Sequences.GetCurrent(sequence));
            default:
                SequenceState state = await session.Sequences.ReadAsync(sequence!, run.Cancellation).ConfigureAwait(false);
                if (function == State)
                    row[IsCalledSlot] = SqlValue.From(state.IsCalled);
                return function == State || state.IsCalled ? SqlValue.From(state.Last) : SqlValue.Null;
        }
    }

    private Sequence Find(uint oid, EvaluationContext context)
    {
        if (!context.Server!.Objects.TryGetRelation(oid, out RelationEntry? relation))
            throw new SqlException(SqlState.UndefinedTable, $"relation with OID {oid} does not exist");
        Sequence sequence = relation.Sequence
            ?? throw new SqlException(SqlState.WrongObjectType, $"\"{relation.Name}\" is not a sequence");
        Authorization.Check(context, sequence.Id, function switch
        {
            "nextval" => Privileges.Usage | Privileges.Update,
            "setval" => Privileges.Update,
            State => Privileges.Select,
            _ => Privileges.Usage | Privileges.Select,
        });
        return sequence;
    }
}
