using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The INSERT of one row that a transaction runs again and again, once its inserts take no more locks: a load.</summary>
/// <remarks>The ordinary way has run it in this transaction, so rights and gates are seen to. Everything is looked at before anything is
/// written; where a key is taken, a rule is broken or something would have to be waited for, the statement takes the ordinary way.</remarks>
internal sealed class RepeatedInsert(
    PreparedText text, StatementPlan plan, BoundExpression[] given, int[] places, StatementRun run, SqlType[] types, SettingsView settings)
{
    private static readonly StatementResult s_inserted = new() { Tag = "INSERT", ChangedCount = 1 };

    private readonly InsertNode _insert = (InsertNode)plan.Rows.Node;
    private readonly CommittedStore _store = (CommittedStore)run.Store;
    private readonly SqlValue[] _shown = new SqlValue[plan.Width], _row = new SqlValue[((InsertNode)plan.Rows.Node).Values.Length];
    private readonly List<(StoredEntry Entry, bool IsUnique)> _entries = [];

    /// <summary>After a statement has run; null: it is none of this kind.</summary>
    public static RepeatedInsert? TryCreate(ScriptRun script, StatementPlan plan, StatementRun run, SettingsView settings)
    {
        if (plan is not { IsReusable: true, Rows: { Columns: [], Node: InsertNode { OnConflict: null } insert } }
            || insert.Source is not ValuesNode { Rows: [var given] } values || script.Text.Statements.Count > 1
            || insert.Table.ForeignKeys.Count > 0 || insert.Table.Indexes.Any(static index => index.IsDeferrable)
            || !Array.TrueForAll(insert.Values, static value => value is not null && PureExpressions.Is(value))
            || !PureExpressions.AreAll(given) || !insert.Rules.ArePure)
        {
            return null;
        }

        SqlType[] types = [.. script.Parameters.Select(static parameter => parameter.Type)];
        return new RepeatedInsert(script.Text, plan, given, values.Slots, run, types, settings);
    }

    public bool IsOf(PreparedText other) => other == text;

    /// <returns>Null: nothing was done.</returns>
    public StatementResult? TryRunNow(SqlSession session, IReadOnlyList<StatementParameter> parameters)
    {
        if (!ReferenceEquals(session.Settings.View, settings) || !PreparedText.HasTypes(types, parameters) || !_store.IsLoading
            || !_store.TryBeginStatementNow(session.Engine.Catalogs, plan.Catalog) || !TryBuild(parameters))
        {
            return null;
        }

        long bytes = 0;
        Limits limits = session.Engine.Client.Context.Limits;
        foreach (((byte[] key, byte[]? value), bool isUnique) in _entries)
        {
            bytes += key.Length + value!.Length;
            if (key.Length > limits.KeyBytesMax || value.Length > limits.ValueBytesMax || (isUnique && !_store.IsKnownAbsent(key)))
                return null;
        }

        if (_store.Transaction.Writes.Bytes + bytes > limits.TransactionBytesMax)
            return null;
        _store.NoteChange(_insert.Table, _entries[0].Entry.Key);
        foreach (((byte[] key, byte[]? value), bool isUnique) in _entries)
        {
            if (isUnique)
                _store.Transaction.NoteUnlocked(key, _store.ReadAt);
            _store.Put(key, value);
        }

        return s_inserted;
    }

    private bool TryBuild(IReadOnlyList<StatementParameter> parameters)
    {
        try
        {
            for (int i = 0; i < run.Parameters.Length; i++)
                run.Parameters[i] = parameters[i].ConvertTo(plan.ParameterTypes[i], run.Context);
            for (int i = 0; i < given.Length; i++)
                _shown[places[i]] = given[i].Evaluate(_shown, run);
            for (int i = 0; i < _row.Length; i++)
                _row[i] = _insert.Values[i]!.Evaluate(_shown, run);
            _insert.Rules.Generate(_row, _shown, run);
            _insert.Rules.Show(_row, _shown);
            _insert.Rules.Check(_row, _shown, run);

            Table table = _insert.Table;
            _entries.Clear();
            _entries.Add((new StoredEntry(table.Storage.KeyOf(_row), table.Storage.ValueOf(_row, run.TransactionId)), true));
            for (int i = 1; i < table.Indexes.Count; i++)
            {
                if (table.Storage.EntryOf(table.Indexes[i], _row) is { } entry)
                    _entries.Add((entry, table.Indexes[i].IsUnique));
            }

            return true;
        }
        catch (SqlException)
        {
            return false;
        }
    }
}
