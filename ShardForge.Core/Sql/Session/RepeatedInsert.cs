using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The INSERT of one row that a transaction runs again and again, once its inserts take no more locks: a load.</summary>
/// <remarks>The ordinary way has run it in this transaction, so rights and gates are seen to. Everything is looked at before anything is
/// written; where a key is taken, a rule is broken or something would have to be waited for, the statement takes the ordinary way.</remarks>
internal sealed class RepeatedInsert(PreparedText text, PureInsert insert, StatementRun run, SqlType[] types, SettingsView settings)
{
    private readonly CommittedStore _store = (CommittedStore)run.Store;
    private readonly PureInsert.Buffers _built = insert.CreateBuffers();

    /// <summary>After a statement has run; null: it is none of this kind.</summary>
    public static RepeatedInsert? TryCreate(ScriptRun script, StatementPlan plan, StatementRun run, SettingsView settings) =>
        script.Text.Statements.Count == 1 && PureInsert.TryCreate(plan) is { } insert
            ? new RepeatedInsert(script.Text, insert, run, [.. script.Parameters.Select(static parameter => parameter.Type)], settings)
            : null;

    public bool IsOf(PreparedText other) => other == text;

    /// <returns>Null: nothing was done.</returns>
    public StatementResult? TryRunNow(SqlSession session, IReadOnlyList<StatementParameter> parameters)
    {
        Limits limits = session.Engine.Client.Context.Limits;
        if (!ReferenceEquals(session.Settings.View, settings) || !PreparedText.HasTypes(types, parameters) || !_store.IsLoading
            || !_store.TryBeginStatementNow(session.Engine.Catalogs, insert.Plan.Catalog) || !insert.TryBuild(parameters, run, limits, _built)
            || _store.Transaction.Writes.Bytes + _built.Bytes > limits.TransactionBytesMax)
        {
            return null;
        }

        foreach (((byte[] key, _), bool isUnique) in _built.Entries)
        {
            if (isUnique && !_store.IsKnownAbsent(key))
                return null;
        }

        _store.NoteChange(insert.Table, _built.Entries[0].Entry.Key);
        foreach (((byte[] key, byte[]? value), bool isUnique) in _built.Entries)
        {
            if (isUnique)
                _store.Transaction.NoteUnlocked(key, _store.ReadAt);
            _store.Put(key, value);
        }

        return PureInsert.Inserted;
    }
}
