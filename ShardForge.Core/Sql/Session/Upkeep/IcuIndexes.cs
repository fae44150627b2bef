using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>Keeps the indexes with an ICU collation writable while the nodes get another version of ICU, and then rebuilds them.</summary>
/// <remarks>
/// The leader of the catalog's shard does the work. A node that starts does its own part too, until it can write to every table. An index
/// gets a version only while all connected nodes have that one, so nodes that differ never rebuild it in turn.
/// </remarks>
internal sealed partial class IcuIndexes(SqlEngine engine) : IPeerRequestHandler
{
    public const string TaskName = "ICU index rebuild";

    private static readonly TimeSpan s_startWait = TimeSpan.FromSeconds(10);

    private readonly TransactionContext _context = engine.Client.Context;
    private readonly ShardChanges _changes = engine.SchemaChanges.WatchSystemTables();
    private readonly TaskCompletionSource _wanted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _looked = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // The tables with such indexes, as of the catalog that was read last.
    private readonly Dictionary<DatabaseId, Table[]> _tables = [];

    // The backoff after a failure, by table: its length in rounds, and the rounds left. It doubles with each failure.
    private readonly Dictionary<(DatabaseId, long), (long Rounds, long Left)> _pauses = [];
    private CatalogImage? _seen;
    private volatile string? _refusing;

    /// <summary>The version that this node reports in place of its library's, so that a test can have nodes that differ.</summary>
    public string? ClaimedVersion { get; set; }

    private string OwnVersion => ClaimedVersion ?? Icu.Instance?.Version ?? "";

    private IEnumerable<Table> Tables => _tables.Values.SelectMany(static tables => tables);

    public async Task RunAsync(ILogger logger)
    {
        await _wanted.Task.WaitAsync(engine.SchemaChanges.Round, _context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        RecurringTask task = new(TaskName, () => engine.SchemaChanges.Round, () => RunRoundAsync(logger))
        {
            StartsAtOnce = true,
            NotesSuccess = true,
            IsExpected = RecurringTask.IsOutage,
        };
        await _context.Tasks.RepeatAsync(task, _context.Stopping).ConfigureAwait(false);
    }

    /// <summary>Gives a node that starts a moment to make its tables writable. Its status tells if that takes longer.</summary>
    public async Task WaitForFirstLookAsync(CancellationToken cancellationToken)
    {
        _wanted.TrySetResult();
        await _looked.Task.WaitAsync(s_startWait, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
    }

    public IEnumerable<HealthProblem> FindProblems() => _refusing is not { } index ? [] :
    [
        HealthProblem.Degraded(HealthProblemKinds.Version, engine.Peers.NodeId,
            $"Node {engine.Peers.NodeId} has ICU {OwnVersion}, and cannot write to the index {index}, which another version has built.",
            "The cluster rebuilds it, at the latest once all nodes have one version of ICU and of ShardForge."),
    ];

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        await ThreadPoolYield.OffLoop();        // the first question loads the library
        return PeerReply.Copy(Encoding.UTF8.GetBytes(OwnVersion));
    }

    private async Task RunRoundAsync(ILogger logger)
    {
        try
        {
            await ThreadPoolYield.OffLoop();
            if (_seen is null || _refusing is not null || engine.SchemaChanges.LeadsCatalogShard)
                await LookAsync(logger).ConfigureAwait(false);
            if (_pauses.Count == 0)
                _context.Tasks.NoteSuccess(TaskName);
        }
        finally
        {
            _looked.TrySetResult();
        }
    }

    private async Task LookAsync(ILogger logger)
    {
        await RefreshAsync().ConfigureAwait(false);
        if (!Tables.Any() || !_context.Features.AreKnown(FeatureLevels.IcuChanges))
            return;

        // A node without ICU has no say. One that does not answer may have any version.
        byte[]?[] answers = await engine.Peers.AskAsync(PeerService.IcuVersion, [0]).ConfigureAwait(false);
        bool isMixed = answers.Any(answer => answer is [_, ..] && Encoding.UTF8.GetString(answer) != OwnVersion);
        await TakeAsync(isMixed ? IcuStep.SuspendAll : IcuStep.SuspendForeign, logger).ConfigureAwait(false);
        if (_refusing is null)
            _looked.TrySetResult();
        if (isMixed || Array.TrueForAll(answers, static answer => answer is not null))
            await TakeAsync(isMixed ? IcuStep.MakePortable : IcuStep.MakeNative, logger).ConfigureAwait(false);
    }

    // The tables that refuse writes go first.
    private async Task TakeAsync(IcuStep step, ILogger logger)
    {
        Table[] due = [.. Tables.Where(table => IcuReindex.FindIndexes(table, step).Length > 0
                && (engine.SchemaChanges.LeadsCatalogShard || IcuReindex.FindRefusing(table) is not null))
            .OrderBy(static table => IcuReindex.FindRefusing(table) is null)];
        foreach (Table table in due)
        {
            (DatabaseId, long) key = (table.Catalog!.Database, table.Id);
            (long rounds, long left) = _pauses.GetValueOrDefault(key);
            if (left > 0)
            {
                _pauses[key] = (rounds, left - 1);
                continue;
            }

            string name = UpkeepStatements.NameOf(table, table.Name);
            try
            {
                await UpkeepStatements.ReindexAsync(engine, table, step).ConfigureAwait(false);
                _pauses.Remove(key);
                LogStep(logger, name, step switch
                {
                    IcuStep.MakeNative => $"rebuilt with ICU {OwnVersion}",
                    IcuStep.MakePortable => "rebuilt with keys that serve only equality, until all nodes have one version",
                    _ => "suspended, and statements scan the table until they are rebuilt",
                });
            }
            catch (SqlException error) when (!_context.Stopping.IsCancellationRequested)
            {
                _pauses[key] = ((2 * rounds) + 1, (2 * rounds) + 1);
                LogFailed(logger, name, error.SqlState);
                _context.Tasks.NoteFailure(TaskName, $"REINDEX TABLE {name} failed with SQLSTATE {error.SqlState}.");
            }

            await RefreshAsync().ConfigureAwait(false);
        }
    }

    private async Task RefreshAsync()
    {
        if (_changes.IsSettled(out ShardPosition? position))
            return;
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(engine).ConfigureAwait(false);
        await ThreadPoolYield.OffLoop();
        IEnumerable<DatabaseId> changed = _seen is null ? catalog.Databases.All.Select(static each => each.Id)
            : CatalogDifference.OfKeys(_seen.Contents.Rows, catalog.Contents.Rows).Select(DatabaseTables.HolderOf).Distinct();
        foreach (DatabaseId database in changed)
        {
            // The stored rows tell, so that a node with many databases does not decode them all.
            _tables.Remove(database);
            if (catalog.Databases.Find(database) is not null && DatabaseTables.RowsOf(catalog, database, SystemTables.Indexes)
                .Any(static row => CatalogBuilder.ToIndex(row).CollationVersion is not null) && Icu.Instance is not null)
            {
                _tables[database] = [.. engine.Catalogs.Visit(catalog, database).Tables.Where(static table =>
                    !SchemaNames.IsTemporary(table.Schema) && table.Indexes.Any(static index => index.CollationVersion is not null))];
            }
        }

        // A user may have rebuilt or dropped a table whose step has failed.
        foreach ((DatabaseId database, long id) in _pauses.Keys.ToArray())
        {
            if (_tables.GetValueOrDefault(database)?.FirstOrDefault(table => table.Id == id) is not { } paused
                || IcuReindex.FindIndexes(paused, IcuStep.MakeNative) is [])
                _pauses.Remove((database, id));
        }

        _refusing = Tables.Select(static table => IcuReindex.FindRefusing(table) is { } index ? UpkeepStatements.NameOf(table, index.Name)
            : null).FirstOrDefault(static name => name is not null);
        _seen = catalog;
        _changes.Settle(position);
    }

    [LoggerMessage(EventId = 10116, Level = LogLevel.Information, Message = "After a change of ICU, indexes of {Table} were {Outcome}")]
    private static partial void LogStep(ILogger logger, string table, string outcome);

    [LoggerMessage(EventId = 10117, Level = LogLevel.Error,
        Message = "After a change of ICU, indexes of {Table} could not be rebuilt (SQLSTATE {State}). Run REINDEX TABLE to see the cause")]
    private static partial void LogFailed(ILogger logger, string table, string state);
}
