using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>What a statement sees of the server: the catalog as of its snapshot, its session, and the role that it runs as.</summary>
internal sealed class ServerView(CatalogImage catalog, ICatalogSession session) : IEvaluationServer
{
    /// <summary>Whether a call in the running statement has changed a setting.</summary>
    public bool HasChangedSettings { get; private set; }

    public CatalogImage Catalog { get; } = catalog;

    public ICatalogSession Session { get; } = session;

    /// <summary>The session's settings when the statement's context was made.</summary>
    public SettingsView Settings { get; private init; } = session.Settings.View;

    /// <summary>The role that the statement runs as.</summary>
    public Role User
    {
        get => field ?? Catalog.Security.Current(Session.Settings.Identity.CurrentUser);
        init;
    }

    public Role SessionUser => Catalog.Security.Current(Session.Settings.Identity.SessionUser);

    /// <exception cref="SqlException">42704: the role was dropped.</exception>
    public string NameOf(Role role) => Catalog.Security.Get(role.Oid).Name;

    /// <summary>Resolves a role name, including <c>current_user</c>, <c>current_role</c> and <c>session_user</c>.</summary>
    public Role GetRole(string name) => name switch
    {
        "current_user" or "current_role" => Catalog.Security.Get(User.Oid),
        "session_user" => Catalog.Security.Get(SessionUser.Oid),
        _ => Catalog.Security.Find(name) ?? throw AccessErrors.MissingRole(name),
    };

    public DatabaseEntry? FindDatabase(string name) => Catalog.Databases.Find(name, Session.ClusterName);

    public CatalogObjects Objects
    {
        get => field ?? Catalog.Objects;
        private init;
    }

    /// <summary>What the system views have loaded for this statement. Only the PgCatalog stage knows its type.</summary>
    public object? LoadedState { get; set; }

    IValueFormats? IEvaluationServer.ChangedFormats => HasChangedSettings ? Session.Settings.View : null;

    IReadOnlyList<string>? IEvaluationServer.ChangedPath => HasChangedSettings ? Session.Settings.View.GetPath(Catalog) : null;

    string IEvaluationServer.UserName => NameOf(User);

    string IEvaluationServer.SessionUserName => NameOf(SessionUser);

    /// <summary>Returns the session as a later stage declares it. One class implements the interfaces of all stages.</summary>
    public T SessionAs<T>()
        where T : class, ICatalogSession => (T)Session;

    /// <summary>Lets the rest of the statement use the settings that a call may just have changed, such as the time zone.</summary>
    public void FollowSettings() => HasChangedSettings |= !ReferenceEquals(Settings, Session.Settings.View);

    public ServerView As(Role role) =>
        new(Catalog, Session) { User = role, Settings = Settings, HasChangedSettings = HasChangedSettings };

    public ServerView With(CatalogImage other) =>
        new(other, Session) { User = User, Settings = Settings, HasChangedSettings = HasChangedSettings };

    /// <summary>See <see cref="CatalogObjects.LimitTo"/>.</summary>
    public ServerView LimitTo(IEnumerable<uint> oids) =>
        new(Catalog, Session) { User = User, Settings = Settings, Objects = Catalog.Objects.LimitTo(oids) };

    bool IEvaluationServer.HasSchema(string name) => Catalog.HasSchema(name);

    string? IEvaluationServer.FindSetting(string name) => Session.Settings.Find(name);

    void IEvaluationServer.ChangeSetting(string name, string value) => Session.Settings.Set(name, [value], isLocal: false);

    TextSearchCatalog IEvaluationServer.TextSearch => Catalog.Defined.TextSearch;

    void IEvaluationServer.NoticeOnce(string sqlState, string message) => Session.Notices.AddOnce(sqlState, message);

    uint IEvaluationServer.GetOid(NamedKind kind, string text, EvaluationContext context) => Session.GetOid(kind, text, context);

    string? IEvaluationServer.FindName(NamedKind kind, uint oid, EvaluationContext context) => Session.FindName(kind, oid, context);
}
