using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session;

/// <summary>Creates the evaluation contexts of a session's statements from its settings and its transaction.</summary>
internal sealed class SessionContexts(SqlSession session)
{
    private readonly SessionRandom _random = new((ulong)(session.Engine.Client.Context.NextRandom() * long.MaxValue));
    private EvaluationContext? _timeless;

    /// <summary>The context of the last statement, which is needed to format its values. It cannot be cancelled.</summary>
    public EvaluationContext Last
    {
        get => field = field.WithCancellation(CancellationToken.None);
        private set;
    } = EvaluationContext.Default;

    /// <summary>The context of the routine whose DDL or other utility statement is running, or null for a client's statement.</summary>
    public EvaluationContext? OfRoutine { get; set; }

    /// <summary>
    /// Returns a context for a statement that does not read the clock. It is reused for as long as the settings and the catalog are
    /// unchanged.
    /// </summary>
    public EvaluationContext GetTimeless(CatalogImage catalog) => OfRoutine is not null ? Create(catalog, CancellationToken.None)
        : Last = _timeless?.Server is { } server && ReferenceEquals(server.Settings, session.Settings.View) && server.Catalog == catalog
            ? _timeless : _timeless = Build(catalog, CancellationToken.None);

    public EvaluationContext Create(CatalogImage catalog, CancellationToken cancellationToken)
    {
        // Such a statement may be prepared, and its plan is then shared with all sessions.
        if (OfRoutine is { } routine)
            return Renew(routine, catalog) with { IsReferentialAction = false };
        return Last = Build(catalog, cancellationToken);
    }

    /// <summary>Returns a routine's context with the current settings and a catalog. It keeps its times, role and search path.</summary>
    public EvaluationContext Renew(EvaluationContext routine, CatalogImage catalog)
    {
        EvaluationContext context = Build(catalog, routine.GetCancellation()) with
        {
            Frame = routine.Frame,
            IsReferentialAction = routine.IsReferentialAction,
            PrefersOwnNames = routine.PrefersOwnNames,
            RoutinePath = routine.RoutinePath,
            StatementStart = routine.StatementStart,
            TransactionStart = routine.TransactionStart,
        };
        return routine.RunsAsOwner ? context.AsOwner(routine.Server!.User)
            : routine.RoutinePath is { } path ? context.WithPath(path) : context;
    }

    private EvaluationContext Build(CatalogImage catalog, CancellationToken cancellationToken)
    {
        SettingsView view = session.Settings.View;
        long now = Timestamps.ToMicroseconds(session.Engine.Client.Context.TimeProvider.GetUtcNow());
        return new EvaluationContext(cancellationToken)
        {
            TimeZone = view.TimeZone,
            DateOrder = view.DateOrder,
            DateStyle = view.DateStyle,
            IntervalStyle = view.IntervalStyle,
            ExtraFloatDigits = view.ExtraFloatDigits,
            EscapesBytes = view.EscapesBytes,
            TextSearchConfiguration = view.TextSearchConfiguration,
            DisabledFastPaths = view.DisabledFastPaths,
            SearchPath = view.GetPath(catalog),
            TemporarySchema = view.TemporarySchema,
            StatementStart = now,
            TransactionStart = session.Transaction.Status == TransactionStatus.Idle ? now
                : Timestamps.ToMicroseconds(session.Transaction.BegunAt),
            Clock = session.Engine.Client.Context.TimeProvider,
            Random = _random,
            DatabaseName = session.DatabaseName,
            Host = new ServerView(catalog, session),
        };
    }
}
