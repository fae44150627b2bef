using Aspire.Hosting.ApplicationModel;
using Microsoft.Extensions.DependencyInjection;

namespace Aspire.Hosting;

/// <summary>Adds a ShardForge cluster to an app host, and makes its projects the cluster's nodes.</summary>
public static class ShardForgeBuilderExtensions
{
    /// <summary>Adds a cluster, whose data is in the folder <c>.shardforge/{name}</c> of the app host.</summary>
    /// <param name="builder">The app host's builder.</param>
    /// <param name="name">The name of the resource, and the nodes' <c>ClusterName</c>.</param>
    /// <param name="secret">The nodes' <c>ClusterSecret</c>, or null for a random one that is kept in the app host's user secrets.</param>
    /// <param name="port">The port of the first storage node, which the others follow, or null for free ones that are remembered.</param>
    /// <returns>The cluster. At least one project has to reference it with <see cref="ShardForgeRole.Storage"/>.</returns>
    /// <exception cref="NotSupportedException">The app host is being published.</exception>
    /// <example><code>
    /// var cluster = builder.AddShardForge("cluster");
    /// builder.AddDotnetProject("web", "../Web/Web.csproj").WithReplicas(3).WithReference(cluster, ShardForgeRole.Storage);
    /// builder.AddDotnetProject("worker", "../Worker/Worker.csproj").WithReference(cluster).WaitFor(cluster);
    /// </code></example>
    public static IResourceBuilder<ShardForgeClusterResource> AddShardForge(this IDistributedApplicationBuilder builder,
        [ResourceName] string name, IResourceBuilder<ParameterResource>? secret = null, int? port = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(name);
        if (builder.ExecutionContext.IsPublishMode)
        {
            throw new NotSupportedException($"The cluster '{name}' cannot be published: each storage node needs a name and a volume that "
                + "outlive it, and Aspire's replicas have neither. Deploy those projects as docs/deploying.md shows. To publish the "
                + "other resources, add the cluster only if builder.ExecutionContext.IsRunMode.");
        }

        const int SecretLength = 44;
        ParameterResource parameter = secret?.Resource ?? ParameterResourceBuilderExtensions.CreateGeneratedParameter(
            builder, $"{name}-secret", secret: true, new GenerateParameterDefault { MinLength = SecretLength, Special = false });
        ShardForgeClusterResource cluster = new(name, parameter, Path.Combine(builder.AppHostDirectory, ".shardforge", name));
        builder.Eventing.Subscribe<BeforeStartEvent>((start, _) =>
        {
            Prepare(cluster, start.Model, port);
            return Task.CompletedTask;
        });
        builder.Services.AddHealthChecks().AddCheck($"{name}_check", new ClusterHealthCheck(cluster));
        return builder.AddRunning(cluster, "ShardForge", () => cluster.DataDirectory).WithIconName("DatabaseMultiple")
            .WithHealthCheck($"{name}_check");
    }

    /// <summary>Chooses the folder in which each storage node gets its directory.</summary>
    /// <param name="builder">The cluster.</param>
    /// <param name="path">The folder. A relative path starts at the app host's project.</param>
    /// <returns><paramref name="builder"/>.</returns>
    public static IResourceBuilder<ShardForgeClusterResource> WithDataDirectory(
        this IResourceBuilder<ShardForgeClusterResource> builder, string path)
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(path);
        builder.Resource.DataDirectory = Path.GetFullPath(path, builder.ApplicationBuilder.AppHostDirectory);
        return builder;
    }

    /// <summary>Adds a database, which a project gets from <c>builder.AddShardForge(name)</c> once it references it.</summary>
    /// <param name="builder">The cluster.</param>
    /// <param name="name">The name of the resource, and of the connection string.</param>
    /// <param name="databaseName">The name in SQL, or null for <paramref name="name"/>.</param>
    /// <param name="userName">
    /// The role with which the projects connect, which owns a new database, or <c>postgres</c> for the superuser. Null means a role with
    /// the name of the database, or the superuser if version 0.7 has created the cluster's data.
    /// </param>
    /// <returns>The database.</returns>
    public static IResourceBuilder<ShardForgeDatabaseResource> AddDatabase(this IResourceBuilder<ShardForgeClusterResource> builder,
        [ResourceName] string name, string? databaseName = null, string? userName = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(name);
        if (userName is not null)
            ArgumentException.ThrowIfNullOrWhiteSpace(userName);
        ShardForgeDatabaseResource database = new(name, databaseName ?? name, userName, builder.Resource);
        return builder.ApplicationBuilder.AddRunning(database, "ShardForge database", () => database.DatabaseName).WithIconName("Database");
    }

    /// <summary>Makes each replica of a project a node of the cluster, through the section <c>ShardForge</c> of its settings.</summary>
    /// <typeparam name="T">The kind of project.</typeparam>
    /// <param name="builder">The project, which calls <c>AddShardForge</c> on its own builder.</param>
    /// <param name="cluster">The cluster.</param>
    /// <param name="role">The kind of node. A storage node's id is the project's name with the replica's index, as <c>web-0</c>.</param>
    /// <returns><paramref name="builder"/>.</returns>
    /// <exception cref="InvalidOperationException">The project references another cluster, or is a container.</exception>
    public static IResourceBuilder<T> WithReference<T>(
        this IResourceBuilder<T> builder, IResourceBuilder<ShardForgeClusterResource> cluster, ShardForgeRole role = ShardForgeRole.Client)
        where T : IResourceWithEnvironment
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(cluster);
        return builder.WithNode(cluster.Resource, role).WithReferenceRelationship(cluster.Resource);
    }

    /// <summary>Makes each replica of a project a node of the database's cluster, and leads a connection string to the database.</summary>
    /// <typeparam name="T">The kind of project.</typeparam>
    /// <param name="builder">The project, which calls <c>AddShardForge</c> with the string's name on its own builder.</param>
    /// <param name="database">The database.</param>
    /// <param name="role">The kind of node. A project with several references stores data if one of them says so.</param>
    /// <param name="connectionName">The name of the connection string, or null for that of the database's resource.</param>
    /// <returns><paramref name="builder"/>.</returns>
    /// <exception cref="InvalidOperationException">The project references another cluster, or is a container.</exception>
    public static IResourceBuilder<T> WithReference<T>(this IResourceBuilder<T> builder,
        IResourceBuilder<ShardForgeDatabaseResource> database, ShardForgeRole role = ShardForgeRole.Client, string? connectionName = null)
        where T : IResourceWithEnvironment
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(database);
        return builder.WithNode(database.Resource.Parent, role).WithReferenceRelationship(database.Resource)
            .WithEnvironment($"ConnectionStrings__{connectionName ?? database.Resource.Name}", () => database.Resource.ConnectionString);
    }

    /// <summary>Links the dashboard's rows of a project and of its cluster to the web console that the project serves.</summary>
    /// <typeparam name="T">The kind of project.</typeparam>
    /// <param name="builder">A project with an HTTP endpoint, which calls <c>MapShardForgeConsole</c>.</param>
    /// <param name="path">The path that it passes to that call.</param>
    /// <returns><paramref name="builder"/>.</returns>
    public static IResourceBuilder<T> WithShardForgeConsole<T>(this IResourceBuilder<T> builder, string path = "/shardforge")
        where T : IResourceWithEndpoints
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentException.ThrowIfNullOrEmpty(path);
        const string Title = "ShardForge console";
        return builder.WithUrls(async context =>
        {
            if (context.Urls.Find(static url => url.Endpoint is { Scheme: "http" or "https" }) is not { } home)
                return;
            string link = new Uri(new Uri(home.Url), path).AbsoluteUri;
            context.Urls.Add(new ResourceUrlAnnotation { Url = link, DisplayText = Title, Endpoint = home.Endpoint });
            if (NodeAnnotation.Of(context.Resource) is not { } node)
                return;
            UrlSnapshot url = new(Name: null, link, IsInternal: false) { DisplayProperties = new UrlDisplayPropertiesSnapshot(Title) };
            await context.ExecutionContext.Services.GetRequiredService<ResourceNotificationService>()
                .PublishUpdateAsync(node.Cluster, state => state with { Urls = [url] }).ConfigureAwait(false);
        });
    }

    private static IResourceBuilder<T> WithNode<T>(this IResourceBuilder<T> builder, ShardForgeClusterResource cluster, ShardForgeRole role)
        where T : IResourceWithEnvironment
    {
        if (builder.Resource.IsContainer())
        {
            throw new InvalidOperationException($"The container '{builder.Resource.Name}' cannot host a node of '{cluster.Name}', whose "
                + "nodes listen on this machine's loopback address. Add it as a project.");
        }

        if (NodeAnnotation.Of(builder.Resource) is not { } node)
        {
            node = new NodeAnnotation(cluster);
            builder.WithAnnotation(node).WithEnvironment(node.Configure);
        }

        if (node.Cluster != cluster)
        {
            throw new InvalidOperationException($"'{builder.Resource.Name}' references the clusters '{node.Cluster.Name}' and "
                + $"'{cluster.Name}', but a process hosts one node. Use AddDatabase to give one cluster several databases.");
        }

        node.IsStorage |= role == ShardForgeRole.Storage;
        return builder;
    }

    // Aspire checks the health of a resource while it is running, and nothing else would start one that has no process.
    private static IResourceBuilder<T> AddRunning<T>(
        this IDistributedApplicationBuilder builder, T resource, string type, Func<string> source)
        where T : IResource => builder.AddResource(resource)
            .WithInitialState(new CustomResourceSnapshot { ResourceType = type, State = KnownResourceStates.Starting, Properties = [] })
            .OnInitializeResource((_, start, _) => start.Notifications.PublishUpdateAsync(resource, state => state with
            {
                State = KnownResourceStates.Running,
                StartTimeStamp = DateTime.UtcNow,
                Properties = state.Properties.Add(new ResourcePropertySnapshot(CustomResourceKnownProperties.Source, source())),
            }));

    // The numbers of replicas are final only now.
    private static void Prepare(ShardForgeClusterResource cluster, DistributedApplicationModel model, int? port)
    {
        IResource[] storage =
            [.. model.Resources.Where(each => NodeAnnotation.Of(each) is { IsStorage: true } node && node.Cluster == cluster)];
        if (storage.Length == 0)
        {
            throw new DistributedApplicationException($"No project stores the data of the cluster '{cluster.Name}'. "
                + "Pass ShardForgeRole.Storage to WithReference for at least one.");
        }

        // The cluster is healthy only once these projects run, so they would wait for themselves. Their nodes wait for each other instead.
        foreach (IResource project in storage)
        {
            foreach (WaitAnnotation wait in project.Annotations.OfType<WaitAnnotation>()
                .Where(wait => ((wait.Resource as ShardForgeDatabaseResource)?.Parent ?? wait.Resource) == cluster).ToArray())
            {
                project.Annotations.Remove(wait);
            }
        }

        if (!Directory.Exists(cluster.DataDirectory))
            File.WriteAllText(Path.Combine(Directory.CreateDirectory(cluster.DataDirectory).FullName, ".gitignore"), "*\n");

        // The tables of version 0.7 belong to the superuser, so a new role could not use them.
        string mark = Path.Combine(cluster.DataDirectory, ".roles");
        if (Directory.GetDirectories(cluster.DataDirectory).Length == 0)
            File.WriteAllText(mark, "Each database of this cluster belongs to a role of its own.\n");
        cluster.HasRoles = File.Exists(mark);
        cluster.Ports = PeerPorts.Assign(cluster.DataDirectory, [.. storage.SelectMany(NodeAnnotation.StorageIdsOf)], port);
    }
}
