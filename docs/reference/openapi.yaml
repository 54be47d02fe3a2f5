# The routes that helium_control serves (src/control/api). `scripts/docs generate` writes api.md from this file, and
# tests/integration/docs/test_reference.py compares it with the server.
#
# `x-key` says which API keys may use a route, where the method alone does not: `owner` needs a key that may change all
# projects, and `writer` needs a key that is not read-only. tools/docs/api_reference.py explains the other values.
openapi: 3.0.3
info:
  title: Helium API
  version: "2"
  description: The management API of a Helium cluster. It is compatible with clients of Neon's API v2.
servers:
  - url: http://127.0.0.1:7480/api/v2
security:
  - apiKey: []
tags:
  - {name: Projects}
  - {name: Branches}
  - {name: Endpoints}
  - {name: Roles}
  - {name: Databases}
  - {name: Snapshots}
  - name: Diffs
    description: >-
      [Compare branches](../guides/diff.md) explains diffs and row histories. A viewer or a read-only key cannot use these
      routes, because they return data. A result is deleted after a day.
  - name: Merge requests
    description: >-
      [Merge branches](../guides/merge.md) explains merge requests. An undo is a merge request whose source is an earlier
      state of its target. Only the list is open to viewers and read-only keys.
  - name: Masking
    description: >-
      A schema-only or anonymized branch is a copy without a parent. [The guide](../guides/anonymized-branches.md) explains
      how to create one, and [the reference](masking-rules.md) explains the rules.
  - {name: Upgrades}
  - {name: Operations}
  - {name: Logs}
  - {name: Usage}
  - {name: API keys}
  - name: Sources
    description: The outside servers that projects [follow](../guides/follow-production.md).
  - {name: Webhooks}
  - name: JWKS
    description: The key sets with which the proxy [verifies tokens](../guides/jwt.md).
  - name: Account
    description: Neon's clients request these routes. A cluster has one region.
  - {name: People}
  - name: Sign-in
    description: The console uses these routes. Those that need no key are served only at the console's address.
  - {name: Console}

paths:
  /projects:
    get:
      tags: [Projects]
      summary: List projects
      description: Projects are listed from the oldest to the newest.
      parameters:
        - name: search
          in: query
          description: Lists only projects whose name or id contains this text.
          schema: {type: string}
        - {name: org_id, in: query, description: Lists only this organization's projects., schema: {type: string}}
        - name: recoverable
          in: query
          description: Lists the deleted projects that you can still recover, instead of the others.
          schema: {type: boolean, default: false}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 400, default: 10}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  projects: {type: array, items: {$ref: '#/components/schemas/Project'}}
                  applications: {type: object}
                  integrations: {type: object}
                  pagination: {type: object, properties: {cursor: {type: string}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Projects]
      summary: Create a project
      description: >-
        The project gets one branch, with a role, a database and a read-write endpoint. The body must have the object
        `project`, which may be empty.
      x-key: member
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                project:
                  type: object
                  properties:
                    name: {type: string, description: The project's name.}
                    org_id:
                      type: string
                      description: The organization. The default is the first in which you may create projects.
                    history_retention_seconds:
                      type: integer
                      minimum: 0
                      description: The retention period. A new project has 7 days.
                    settings: {$ref: '#/components/schemas/ProjectSettings'}
                    default_endpoint_settings: {$ref: '#/components/schemas/EndpointDefaults'}
                    pg_version:
                      type: integer
                      description: >-
                        The major version of PostgreSQL. The default is the newest installed version.
                    locale:
                      type: string
                      description: >-
                        The locale of the first database, and the default for later ones, such as `en-US` with the
                        provider `icu`. The default is `C.UTF-8`.
                    locale_provider:
                      type: string
                      enum: [libc, icu, builtin]
                      default: libc
                      description: The provider of `locale`. `icu` needs PostgreSQL 15, and `builtin` needs 17.
                    store_passwords:
                      type: boolean
                      default: true
                      description: Whether Helium stores the passwords of roles, so that you can read them later.
                    branch:
                      type: object
                      properties:
                        name: {type: string, default: main, description: The name of the first branch.}
                        database_name: {type: string, default: neondb, description: The name of the first database.}
                        role_name:
                          type: string
                          description: >-
                            The owner of the database. The default is the database's name followed by `_owner`.
              required: [project]
        required: true
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  project: {$ref: '#/components/schemas/Project'}
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  roles: {type: array, items: {$ref: '#/components/schemas/Role'}}
                  databases: {type: array, items: {$ref: '#/components/schemas/Database'}}
                  connection_uris: {type: array, items: {$ref: '#/components/schemas/Connection'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/shared:
    get:
      tags: [Projects]
      summary: List shared projects
      description: The list is always empty, because only the members of a project's organization can use it.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {projects: {type: array, items: {$ref: '#/components/schemas/Project'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Projects]
      summary: Get a project
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {type: object, properties: {project: {$ref: '#/components/schemas/Project'}}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Projects]
      summary: Change a project
      description: Fields that you omit keep their values.
      x-key: owner
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                project:
                  type: object
                  properties:
                    name: {type: string, description: The project's name.}
                    history_retention_seconds:
                      type: integer
                      minimum: 0
                      description: The retention period. A new project has 7 days.
                    settings: {$ref: '#/components/schemas/ProjectSettings'}
                    default_endpoint_settings: {$ref: '#/components/schemas/EndpointDefaults'}
              required: [project]
        required: true
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  project: {$ref: '#/components/schemas/Project'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Projects]
      summary: Delete a project
      description: By default, you can recover the project for 7 days.
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  project: {$ref: '#/components/schemas/Project'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        '204': {description: There was nothing to delete.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/recover:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Projects]
      summary: Recover a deleted project
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  project: {$ref: '#/components/schemas/Project'}
                  branches: {type: array, items: {$ref: '#/components/schemas/Branch'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/split:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Projects]
      summary: Split a project into more shards
      description: The split runs in the background. If one to the same number of shards is running, the response describes that one.
      x-key: operator
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [shards]
              properties:
                shards: {type: integer, description: 'The new number of shards: 2, 4, 8 or 16.'}
      responses:
        '202':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {split: {$ref: '#/components/schemas/Split'}}}
        default: {$ref: '#/components/responses/Error'}
    get:
      tags: [Projects]
      summary: Get the latest split of a project
      description: The status is 404 if the project has never been split.
      x-key: operator
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {split: {$ref: '#/components/schemas/Split'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Projects]
      summary: Cancel the split of a project
      description: The status is 409 if no split is running, or if it is committed. A commit that is already under way can still succeed.
      x-key: operator
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {split: {$ref: '#/components/schemas/Split'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/connection_uri:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Projects]
      summary: Get a connection string
      description: The string contains the password if Helium stores it.
      x-key: writer
      parameters:
        - {name: role_name, in: query, required: true, description: The role to log in as., schema: {type: string}}
        - name: database_name
          in: query
          required: true
          description: The database to connect to.
          schema: {type: string}
        - name: branch_id
          in: query
          description: The branch. If you omit it, the default branch is used.
          schema: {type: string}
        - name: endpoint_id
          in: query
          description: The endpoint. If you omit it, the branch's read-write endpoint is used.
          schema: {type: string}
        - name: lsn
          in: query
          description: Returns a string that reads the branch at this LSN. For a branch that follows a source physically, the default is its newest LSN.
          schema: {type: string}
        - name: timestamp
          in: query
          description: Returns a string that reads the branch at this time.
          schema: {type: string, format: date-time}
        - name: pooled
          in: query
          description: Adds `-pooler` to the endpoint's id, which selects the connection pool.
          schema: {type: boolean, default: false}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  uri: {type: string, description: The connection string.}
                  jdbc_url: {type: string, description: The same for Java's JDBC driver.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Branches]
      summary: List branches
      parameters:
        - name: search
          in: query
          description: Selects only branches whose name or id contains this text.
          schema: {type: string}
        - name: include_deleted
          in: query
          description: Includes the deleted branches that you can still recover.
          schema: {type: boolean, default: false}
        - name: sort_by
          in: query
          description: The field to sort by.
          schema: {type: string, enum: [updated_at, created_at, name], default: updated_at}
        - name: sort_order
          in: query
          description: The direction.
          schema: {type: string, enum: [desc, asc], default: desc}
        - name: limit
          in: query
          description: The page size. If you omit it, all branches are returned.
          schema: {type: integer, minimum: 1, maximum: 10000}
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branches: {type: array, items: {$ref: '#/components/schemas/Branch'}}
                  annotations: {type: object}
                  pagination:
                    type: object
                    properties: {next: {type: string}, sort_by: {type: string}, sort_order: {type: string}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Branches]
      summary: Create a branch
      description: >-
        The branch starts from the current state of its parent, or from an earlier LSN or time. No data is copied.
      parameters:
        - name: if_expires_within
          in: query
          description: Refuses the request with status 409 unless the replaced branch expires within this many seconds.
          schema: {type: integer}
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                branch:
                  type: object
                  properties:
                    name: {type: string, description: 'The branch''s name, which must be unique in the project.'}
                    protected:
                      type: boolean
                      description: Whether the branch is protected from being deleted, reset or restored.
                    expires_at:
                      type: string
                      format: date-time
                      nullable: true
                      description: The time at which the branch is deleted automatically. Null means never.
                    ttl_seconds:
                      type: integer
                      minimum: 1
                      maximum: 31536000
                      description: Sets `expires_at` to this many seconds from now, by the server's clock.
                    replaces:
                      type: string
                      description: >-
                        The id of a branch to replace, instead of `name`. When the new branch is ready, it gets the name of that
                        branch, which is deleted with a recovery period. If the creation fails, that branch stays.
                        It excludes `reserve_ids`.
                    parent_id: {type: string, description: 'The parent. If you omit it, the default branch is used.'}
                    parent_lsn: {type: string, description: 'The LSN to start from, such as `0/16F9A00`.'}
                    parent_timestamp:
                      type: string
                      format: date-time
                      description: The time to start from. You cannot combine it with `parent_lsn`.
                    reserve_ids:
                      type: integer
                      description: >-
                        Gives the branch this many values of each sequence, which the parent skips. The minimum is 2.
                        Both branches need a
                        read-write endpoint. On a protected parent, only an admin may do this.
                    init_source:
                      type: string
                      enum: [parent-data, schema-only]
                      description: With `schema-only`, the branch gets only the schema of `parent_id`, and has no parent.
                endpoints:
                  type: array
                  items: {$ref: '#/components/schemas/NewEndpoint'}
                  description: Up to 10 endpoints to create on the branch. Without one, you cannot connect.
                annotation_value:
                  type: object
                  additionalProperties: {type: string}
                  description: Your own labels, up to 4,096 bytes in total.
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  roles: {type: array, items: {$ref: '#/components/schemas/Role'}}
                  databases: {type: array, items: {$ref: '#/components/schemas/Database'}}
                  connection_uris: {type: array, items: {$ref: '#/components/schemas/Connection'}}
                  reserved_ids:
                    type: object
                    properties:
                      reserved: {type: array, items: {type: object}}
                      skipped: {type: array, items: {type: object}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/count:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Branches]
      summary: Count branches
      parameters:
        - name: search
          in: query
          description: Selects only branches whose name or id contains this text.
          schema: {type: string}
        - name: include_deleted
          in: query
          description: Includes the deleted branches that you can still recover.
          schema: {type: boolean, default: false}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: object, properties: {count: {type: integer}}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Branches]
      summary: Get a branch
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {branch: {$ref: '#/components/schemas/Branch'}, annotation: {type: object}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Branches]
      summary: Change a branch
      parameters:
        - name: if_expires_within
          in: query
          description: Refuses the request with status 409 unless the branch expires within this many seconds.
          schema: {type: integer}
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                branch:
                  type: object
                  properties:
                    name: {type: string, description: 'The branch''s name, which must be unique in the project.'}
                    protected:
                      type: boolean
                      description: Whether the branch is protected from being deleted, reset or restored.
                    expires_at:
                      type: string
                      format: date-time
                      nullable: true
                      description: The time at which the branch is deleted automatically. Null means never.
                    ttl_seconds:
                      type: integer
                      minimum: 1
                      maximum: 31536000
                      description: Sets `expires_at` to this many seconds from now, by the server's clock.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Branches]
      summary: Delete a branch
      description: >-
        This also deletes its endpoints. You cannot delete the default branch, a protected branch, or a branch with
        children. An expiring branch with children can be deleted, but not permanently.
      parameters:
        - name: if_expires_within
          in: query
          description: Refuses the request with status 409 unless the branch expires within this many seconds.
          schema: {type: integer}
        - name: hard_delete
          in: query
          description: Deletes the branch permanently, without a recovery period.
          schema: {type: boolean, default: false}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        '204': {description: There was nothing to delete.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/set_as_default:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Branches]
      summary: Set the default branch
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/restore:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Branches]
      summary: Restore or reset a branch
      description: >-
        The branch gets the data of the source, and keeps its id, its parent, its children, its endpoints and its
        passwords. To reset a branch, pass its parent as the source.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                source_branch_id:
                  type: string
                  description: >-
                    The branch to take the data from. If it is the branch itself, you must also pass an LSN or a time.
                source_lsn: {type: string, description: The LSN to restore to.}
                source_timestamp: {type: string, format: date-time, description: The time to restore to.}
                preserve_under_name:
                  type: string
                  description: >-
                    The name of a new branch that keeps the current state. It is required if the branch has children or
                    is its own source.
              required: [source_branch_id]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/masking_rules:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Masking]
      summary: List the masking rules of a branch
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  masking_rules: {type: array, items: {$ref: '#/components/schemas/MaskingRule'}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Masking]
      summary: Replace the masking rules of a branch
      description: >-
        The list replaces all rules of the branch. Whether a rule fits its column is checked when a copy is made.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                masking_rules: {type: array, items: {$ref: '#/components/schemas/MaskingRule'}}
              required: [masking_rules]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  masking_rules: {type: array, items: {$ref: '#/components/schemas/MaskingRule'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/masking_columns:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Masking]
      summary: List the columns of a branch with their masking rules
      x-key: writer
      description: >-
        Wakes the read-write endpoint, and reads the tables of all databases. Neon does not have this route.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  columns: {type: array, items: {$ref: '#/components/schemas/MaskingColumn'}}
                  missing_count: {type: integer, description: The number of columns that need a rule.}
                  problems: {type: array, items: {type: string}, description: The other reasons for which a copy would fail.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branch_copies:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Masking]
      summary: List schema-only and anonymized copies
      description: >-
        The newest copy comes first. The copies have no `report`. Neon does not have this route.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copies: {type: array, items: {$ref: '#/components/schemas/BranchCopy'}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Masking]
      summary: Create a schema-only or anonymized branch
      description: >-
        Responds at once. Poll the copy or the operation until it has ended. A column without a rule makes an anonymized
        copy fail. The branch of a failed copy is deleted permanently. Neon does not have this route.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                kind: {type: string, enum: [anonymized, schema_only], description: What to copy.}
                name: {type: string, description: The name of the new branch.}
                replaces:
                  type: string
                  description: >-
                    The id of a branch to replace, instead of `name`. When the new branch is ready, it gets the name of that
                    branch, which is deleted with a recovery period. If the creation fails, that branch stays.
                source_project_id:
                  type: string
                  description: The project of the source, if it is another one. You must be a member of both.
                source_branch_id: {type: string, description: 'The source. If you omit it, the default branch is used.'}
                source_lsn: {type: string, description: The LSN at which the source is read.}
                source_timestamp: {type: string, format: date-time, description: The time at which the source is read.}
                masking_rules:
                  type: array
                  items: {$ref: '#/components/schemas/MaskingRule'}
                  description: The rules. If you omit them, those of the source are used.
                protected: {type: boolean, description: Whether the new branch is protected.}
                expires_at: {type: string, format: date-time, description: The time at which the new branch is deleted.}
                endpoints:
                  type: array
                  items: {$ref: '#/components/schemas/NewEndpoint'}
                  description: Up to 10 endpoints to create on the new branch.
                refresh: {$ref: '#/components/schemas/Refresh'}
              required: [kind]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copy: {$ref: '#/components/schemas/BranchCopy'}
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  roles: {type: array, items: {$ref: '#/components/schemas/Role'}}
                  databases: {type: array, items: {$ref: '#/components/schemas/Database'}}
                  connection_uris: {type: array, items: {$ref: '#/components/schemas/Connection'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branch_copies/{branch_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Masking]
      summary: Get the progress or the report of a copy
      description: >-
        A failed copy can still be read for at least a day, although its branch is deleted. Viewers and read-only keys get
        no progress, report or reason of a failure, because these name tables and columns.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copy: {$ref: '#/components/schemas/BranchCopy'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branch_copies/{branch_id}/cancel:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Masking]
      summary: Cancel a copy
      description: >-
        Poll the copy until it has ended. The request has no effect on a copy that is already complete.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copy: {$ref: '#/components/schemas/BranchCopy'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/refresh:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Masking]
      summary: Refresh an anonymized branch
      description: >-
        Responds at once. The branch must have been created with `refresh`, and you must be allowed to read the rows of
        its origin. It serves its old data until the new copy is complete, and also after a failure.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                allow_unmasking:
                  type: boolean
                  default: false
                  description: Whether a column that the last copy has masked or left out may be copied unchanged.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copy: {$ref: '#/components/schemas/BranchCopy'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Masking]
      summary: Change the schedule of an anonymized branch
      description: >-
        You must be allowed to read the rows of the branch's origin, unless you end the schedule. Scheduled refreshes
        fail when the user or the key that set the schedule loses that right.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                schedule:
                  type: array
                  items: {$ref: '#/components/schemas/ScheduleItem'}
                  description: When the branch refreshes. With an empty list, it refreshes only on request.
                max_age_seconds:
                  type: integer
                  description: The branches on a generation are deleted this long after a refresh has replaced it. 0 means never.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  copy: {$ref: '#/components/schemas/BranchCopy'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branch_anonymized:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Masking]
      summary: Create an anonymized branch, as Neon's clients do
      description: >-
        A column without a rule is copied unchanged, and the report of the copy lists it. The request waits up to 20
        seconds for its operation.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                branch_create: {type: object, description: The fields `branch` and `endpoints` of a request to create a branch.}
                masking_rules:
                  type: array
                  items: {$ref: '#/components/schemas/MaskingRule'}
                  description: The rules. If you omit them, those of the source are used.
                start_anonymization:
                  type: boolean
                  description: Whether to copy the rows now. Otherwise the branch has only the schema until you anonymize it.
                annotation_value: {type: object, additionalProperties: {type: string}, description: Your own labels.}
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  roles: {type: array, items: {$ref: '#/components/schemas/Role'}}
                  databases: {type: array, items: {$ref: '#/components/schemas/Database'}}
                  connection_uris: {type: array, items: {$ref: '#/components/schemas/Connection'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/anonymize:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Masking]
      summary: Apply the masking rules of an anonymized branch
      description: >-
        If the branch has only its schema so far, copies the rows of its source. Otherwise masks the branch's own rows
        again, and permanently deletes its history. A column without a rule is kept. The branch accepts no connections
        until the run has ended, and is unchanged if the run fails.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AnonymizedStatus'
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/anonymized_status:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Masking]
      summary: Get the state of an anonymized branch
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/AnonymizedStatus'
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/upgrade:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Upgrades]
      summary: Upgrade a branch to a newer major version
      description: >-
        Runs `pg_upgrade` on a copy of the branch, checks the result, and switches the branch to it. The branch keeps
        its id, its endpoints and its passwords, and accepts no connections until the operation has ended. A new branch
        keeps the old version. If the operation fails, the branch is unchanged. Neon does not have this route.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                pg_version: {type: integer, description: The new major version. It must be installed on the server.}
                dry_run:
                  type: boolean
                  description: >-
                    Whether the branch keeps running unchanged. The upgraded copy then becomes a child branch with an
                    endpoint.
                name:
                  type: string
                  description: >-
                    The name of the branch that keeps the old version, or of the copy in a dry run. The default is
                    `NAME_pgVERSION`.
                force:
                  type: boolean
                  description: >-
                    Whether to upgrade although unlogged tables lose their rows, replication slots are dropped, or
                    subscriptions are disabled.
              required: [pg_version]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  backup_branch_id:
                    type: string
                    description: The branch that keeps the old version. A dry run has none, and `branch` is the copy.
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/recover:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Branches]
      summary: Recover a deleted branch
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/schema:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Branches]
      summary: Get the schema of a database
      description: Wakes an endpoint, and returns the output of `pg_dump --schema-only`.
      x-key: writer
      parameters:
        - {name: db_name, in: query, required: true, description: The database., schema: {type: string}}
        - {name: lsn, in: query, description: Returns the schema as it was at this LSN., schema: {type: string}}
        - name: timestamp
          in: query
          description: Returns the schema as it was at this time.
          schema: {type: string, format: date-time}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: object, properties: {sql: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/diffs:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Diffs]
      summary: Start a diff
      description: >-
        Compares the schema and the rows of one database in two states. The status is 422 if the branches have no common
        history, and 429 if too many diffs are running.
      parameters:
        - name: wait
          in: query
          description: Seconds to wait for the end of the work before the response is sent.
          schema: {type: number, minimum: 0, maximum: 10, default: 0}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                from: {$ref: '#/components/schemas/RequestedState'}
                to: {$ref: '#/components/schemas/RequestedState'}
                merge_base_with:
                  type: string
                  description: >-
                    Without `from`, the diff starts at the merge base of `to` and the branch with this id. The default
                    is the parent.
                database_name: {type: string, description: The database. The default is the oldest one.}
                role_name:
                  type: string
                  description: The role that reads the data. A superuser needs sandboxes. The default is the database's owner.
                tables:
                  type: array
                  items: {type: string}
                  description: The tables to compare, named as in SQL. The default is all tables.
                full: {type: boolean, default: false, description: Whether to read all rows instead of the changed blocks.}
                schema_only: {type: boolean, default: false, description: Whether to compare only the schema.}
                undo:
                  type: object
                  description: >-
                    Replaces `from` and `to`, of which `to` is otherwise required. The diff leads back to an earlier
                    state, and its SQL is a repair script, which fails if a row has changed since.
                  properties:
                    branch_id: {type: string, description: The branch. It needs no endpoint.}
                    timestamp: {type: string, format: date-time, description: Undo all changes after this time.}
                    lsn: {type: string, description: Undo all changes after this LSN.}
                    xid: {type: integer, description: Undo only this transaction.}
                  required: [branch_id]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {diff: {$ref: '#/components/schemas/Diff'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/diffs/{diff_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/diff_id'}]
    get:
      tags: [Diffs]
      summary: Get a diff
      parameters:
        - name: wait
          in: query
          description: Seconds to wait for the end of the work before the response is sent.
          schema: {type: number, minimum: 0, maximum: 10, default: 0}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {diff: {$ref: '#/components/schemas/Diff'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Diffs]
      summary: Cancel or delete a diff
      description: A running diff becomes `canceled` shortly afterwards. One that has ended is deleted.
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/diffs/{diff_id}/rows:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/diff_id'}]
    get:
      tags: [Diffs]
      summary: List the changed rows of a table
      description: A page also ends after about 1 MB. The status is 409 unless the diff has finished.
      parameters:
        - {name: table, in: query, required: true, description: The `id` of a table of the diff., schema: {type: integer}}
        - name: limit
          in: query
          description: The number of rows.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
        - name: value_bytes
          in: query
          description: Longer values are cut. 0 stands for the maximum.
          schema: {type: integer, minimum: 0, maximum: 16777216, default: 10000}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  rows: {type: array, items: {$ref: '#/components/schemas/DiffRow'}}
                  pagination:
                    type: object
                    properties: {next: {type: string, description: 'The cursor of the next page, if there is one.'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/diffs/{diff_id}/sql:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/diff_id'}]
    get:
      tags: [Diffs]
      summary: Get the SQL of a diff
      description: >-
        The pages together are a psql script that turns `from` into `to`. A page has at most 1 MB, and is empty while the
        script is still being written.
      parameters:
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  sql: {type: string}
                  pagination:
                    type: object
                    properties: {next: {type: string, description: 'The cursor of the next page, if there is one.'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_rules:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Merge requests]
      summary: List the merge rules
      description: A rule decides a column that both sides of a merge have changed.
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_rules: {type: array, items: {$ref: '#/components/schemas/MergeRule'}}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      tags: [Merge requests]
      summary: Replace the merge rules
      description: An open merge request keeps the rules of its last preparation until it is updated.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [merge_rules]
              properties:
                merge_rules: {type: array, items: {$ref: '#/components/schemas/MergeRule'}, description: Up to 500 rules.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_rules: {type: array, items: {$ref: '#/components/schemas/MergeRule'}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Merge requests]
      summary: List merge requests
      description: The newest comes first. The list has no `diff_id`, `scripts`, `migration`, `rules`, `result`, `progress` or `error`.
      parameters:
        - {name: state, in: query, description: Whether to leave out merged and closed requests., schema: {type: string, enum: [all, open], default: all}}
        - {name: branch_id, in: query, description: Lists only requests with this source or target., schema: {type: string}}
        - {name: limit, in: query, description: The page size., schema: {type: integer, minimum: 1, maximum: 100, default: 50}}
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  merge_requests: {type: array, items: {$ref: '#/components/schemas/MergeRequest'}}
                  pagination: {type: object, properties: {next: {type: string}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Merge requests]
      summary: Open a merge request
      description: >-
        Pins the source's current state, compares it with the merge base, and rehearses the merge on a temporary copy of
        the target. That happens in the background, while the status is `preparing`. The target must have a read-write
        endpoint. The status is 412 if the role's password is not stored.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                kind:
                  type: string
                  enum: [merge, restore_table, revert_transaction, revert_merge]
                  default: merge
                  description: A merge of two branches, or one of the three kinds of undo.
                source_branch_id: {type: string, description: 'For `merge`, the branch whose changes are merged.'}
                target_branch_id:
                  type: string
                  description: The branch to change. For `merge`, the default is the source's parent. `revert_merge` ignores it.
                tables:
                  type: array
                  items: {type: string}
                  description: The tables to change, named as in SQL. The default is all, but `restore_table` needs at least one.
                timestamp: {type: string, format: date-time, description: 'For `restore_table`, the time to return to.'}
                lsn: {type: string, description: 'For `restore_table`, an LSN instead of the time.'}
                xid: {type: integer, description: 'For `revert_transaction`, the id of the transaction.'}
                merge_request_id: {type: string, description: 'For `revert_merge`, the request that was merged.'}
                database_name: {type: string, description: The database. The default is the oldest one.}
                role_name: {type: string, description: The role that reads and writes. The default is the database's owner.}
                title: {type: string, description: 'A title, of at most 256 bytes.'}
                description: {type: string, description: 'A description, of at most 16 kB.'}
                migration:
                  type: string
                  nullable: true
                  description: >-
                    The SQL that changed the source. It runs on the target, and no other rows are merged. For an undo, it replaces
                    the generated scripts. Null means that Helium generates the scripts and merges the rows.
                with_rows: {type: boolean, description: 'With `migration`, also merges the rows that the migration did not write.'}
                schema_only: {type: boolean, description: Merges the schema changes and no rows.}
                no_scripts: {type: boolean, description: 'Merges only rows, and stops unless the target is already migrated.'}
                accept:
                  type: array
                  items: {type: string, enum: [missed_rows, changed_key, unmerged_changes, unclear_base]}
                  description: 'The [risks](../guides/merge.md#when-a-merge-stops) that do not stop the merge. The list replaces the stored one.'
                resolve_all:
                  type: string
                  nullable: true
                  enum: [source, target]
                  description: The side that wins each conflict without a resolution. Collisions of serial keys are excepted, and it never writes to a column that the target has replaced.
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    get:
      tags: [Merge requests]
      summary: Get a merge request
      x-key: writer
      parameters:
        - name: wait
          in: query
          description: Seconds to wait for a status other than `preparing` and `merging`.
          schema: {type: number, minimum: 0, maximum: 10, default: 0}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Merge requests]
      summary: Change a merge request
      description: Each change but that of the title or the description raises the revision, which voids an approval, and starts a new rehearsal.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                title: {type: string, description: 'A title, of at most 256 bytes.'}
                description: {type: string, description: 'A description, of at most 16 kB.'}
                migration:
                  type: string
                  nullable: true
                  description: >-
                    The SQL that changed the source. It runs on the target, and no other rows are merged. For an undo, it replaces
                    the generated scripts. Null means that Helium generates the scripts and merges the rows.
                with_rows: {type: boolean, description: 'With `migration`, also merges the rows that the migration did not write.'}
                schema_only: {type: boolean, description: Merges the schema changes and no rows.}
                no_scripts: {type: boolean, description: 'Merges only rows, and stops unless the target is already migrated.'}
                accept:
                  type: array
                  items: {type: string, enum: [missed_rows, changed_key, unmerged_changes, unclear_base]}
                  description: 'The [risks](../guides/merge.md#when-a-merge-stops) that do not stop the merge. The list replaces the stored one.'
                resolve_all:
                  type: string
                  nullable: true
                  enum: [source, target]
                  description: The side that wins each conflict without a resolution. Collisions of serial keys are excepted, and it never writes to a column that the target has replaced.
                resolutions:
                  type: array
                  items: {$ref: '#/components/schemas/MergeResolution'}
                  description: Up to 10,000 resolutions. They are added to those that are stored.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/conflicts:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    get:
      tags: [Merge requests]
      summary: List the conflicts
      description: These are the conflicts of the latest rehearsal or attempt to merge, including those that are resolved.
      x-key: writer
      parameters:
        - {name: table, in: query, description: 'Lists only this table, named as `schema.name`.', schema: {type: string}}
        - {name: limit, in: query, description: The page size., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
        - {name: unresolved, in: query, description: Lists only unresolved conflicts., schema: {type: boolean, default: false}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  conflicts: {type: array, items: {$ref: '#/components/schemas/MergeConflict'}}
                  total: {type: integer}
                  pagination: {type: object, properties: {next: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/equal_changes:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    get:
      tags: [Merge requests]
      summary: List the rows that both sides changed without a conflict
      description: Both sides deleted such a row, or a merge rule has decided it. The first 1,000 rows of each table are listed.
      x-key: writer
      parameters:
        - {name: table, in: query, description: 'Lists only this table, named as `schema.name`.', schema: {type: string}}
        - {name: limit, in: query, description: The page size., schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: cursor, in: query, description: The `pagination.next` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  equal_changes: {type: array, items: {$ref: '#/components/schemas/MergeConflict'}}
                  total: {type: integer}
                  pagination: {type: object, properties: {next: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/update:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    post:
      tags: [Merge requests]
      summary: Update a merge request
      description: >-
        Pins the source's newest state, finds the base again, and rehearses on the target's newest state. It also retries
        a request that has failed.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/approve:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    post:
      tags: [Merge requests]
      summary: Approve a merge request
      description: >-
        The status must be `ready`. The response has status 409 if the revision is not the current one.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                revision: {type: integer, description: The revision that you have reviewed.}
                digest: {type: string, description: The digest that you have reviewed. Another one gives status 409.}
              required: [revision]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/merge:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    post:
      tags: [Merge requests]
      summary: Apply a merge request
      description: >-
        The status must be `ready`, and becomes `merging`. The response has status 409 if the revision is not the current
        one, and 403 if the target is protected and no admin has approved that revision.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                revision: {type: integer, description: The revision that you have reviewed.}
              required: [revision]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/cancel:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    post:
      tags: [Merge requests]
      summary: Cancel the running work
      description: >-
        A preparation becomes `failed` at once. A merge stays `merging` until its outcome is known, and then becomes `ready`,
        or `merged` if it had committed.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/merge_requests/{merge_request_id}/close:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/merge_request_id'}]
    post:
      tags: [Merge requests]
      summary: Close a merge request
      description: >-
        A merge that is running is canceled first. If it had committed, the request becomes `merged` instead.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {merge_request: {$ref: '#/components/schemas/MergeRequest'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/row_histories:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Diffs]
      summary: Start a row history
      description: Lists the versions of one row, from the newest to the oldest.
      parameters:
        - name: wait
          in: query
          description: Seconds to wait for the end of the work before the response is sent.
          schema: {type: number, minimum: 0, maximum: 10, default: 0}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                branch_id: {type: string, description: The branch or snapshot.}
                timestamp: {type: string, format: date-time, description: The time at which the list begins. The default is now.}
                lsn: {type: string, description: The LSN at which the list begins.}
                database_name: {type: string, description: The database. The default is the oldest one.}
                role_name:
                  type: string
                  description: The role that reads the data. A superuser needs sandboxes. The default is the database's owner.
                table: {type: string, description: 'The table, named as in SQL.'}
                key:
                  type: object
                  additionalProperties: {type: string}
                  description: The values of columns that identify the row.
                limit: {type: integer, minimum: 1, maximum: 100, default: 10, description: The number of versions.}
              required: [branch_id, table, key]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {row_history: {$ref: '#/components/schemas/RowHistory'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/row_histories/{row_history_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/row_history_id'}]
    get:
      tags: [Diffs]
      summary: Get a row history
      parameters:
        - name: wait
          in: query
          description: Seconds to wait for the end of the work before the response is sent.
          schema: {type: number, minimum: 0, maximum: 10, default: 0}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {row_history: {$ref: '#/components/schemas/RowHistory'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Diffs]
      summary: Cancel or delete a row history
      description: A running row history becomes `canceled` shortly afterwards. One that has ended is deleted.
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/compare_schema:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Diffs]
      summary: Compare two schema dumps
      description: >-
        Returns the unified diff from the base branch's `pg_dump --schema-only` to this branch's, as Neon does. It wakes
        an endpoint of each branch. Only an owner key or an admin sees the options of foreign servers, wrappers and tables.
      x-key: writer
      parameters:
        - {name: db_name, in: query, required: true, description: The database., schema: {type: string}}
        - {name: base_branch_id, in: query, description: The base branch. The default is the parent., schema: {type: string}}
        - {name: lsn, in: query, description: The LSN of this branch., schema: {type: string}}
        - {name: timestamp, in: query, description: The time of this branch., schema: {type: string, format: date-time}}
        - {name: base_lsn, in: query, description: The LSN of the base branch., schema: {type: string}}
        - name: base_timestamp
          in: query
          description: The time of the base branch.
          schema: {type: string, format: date-time}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: object, properties: {diff: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Endpoints]
      summary: List a project's endpoints
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Endpoints]
      summary: Create an endpoint
      description: Options that you omit come from the project's `default_endpoint_settings`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                endpoint:
                  type: object
                  properties:
                    branch_id: {type: string, description: The branch to run on.}
                    type:
                      type: string
                      enum: [read_write, read_only]
                      default: read_write
                      description: A branch can have one read-write endpoint. A read-only endpoint is a read replica.
                    name: {type: string, description: A name to display.}
                    suspend_timeout_seconds:
                      type: integer
                      minimum: -1
                      maximum: 604800
                      description: >-
                        The idle time after which the endpoint is suspended. 0 means 5 minutes, and -1 means never.
                    disabled: {type: boolean, description: Whether the endpoint is suspended and refuses to start.}
                    autoscaling_limit_min_cu:
                      type: number
                      minimum: 0.25
                      maximum: 1024
                      description: >-
                        The smallest compute size. Sizes set CPU and memory only with the setting `compute-limits`.
                    autoscaling_limit_max_cu:
                      type: number
                      minimum: 0.25
                      maximum: 1024
                      description: The largest compute size.
                    settings:
                      type: object
                      properties:
                        pg_settings:
                          type: object
                          additionalProperties: {type: string}
                          description: >-
                            PostgreSQL settings. They replace the earlier ones, and take effect at the next start.
                  required: [branch_id]
              required: [endpoint]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/endpoints:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Endpoints]
      summary: List a branch's endpoints
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    get:
      tags: [Endpoints]
      summary: Get an endpoint
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {type: object, properties: {endpoint: {$ref: '#/components/schemas/Endpoint'}}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Endpoints]
      summary: Change an endpoint
      description: You cannot move an endpoint to another branch.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                endpoint:
                  type: object
                  properties:
                    name: {type: string, description: A name to display.}
                    suspend_timeout_seconds:
                      type: integer
                      minimum: -1
                      maximum: 604800
                      description: >-
                        The idle time after which the endpoint is suspended. 0 means 5 minutes, and -1 means never.
                    disabled: {type: boolean, description: Whether the endpoint is suspended and refuses to start.}
                    autoscaling_limit_min_cu:
                      type: number
                      minimum: 0.25
                      maximum: 1024
                      description: >-
                        The smallest compute size. Sizes set CPU and memory only with the setting `compute-limits`.
                    autoscaling_limit_max_cu:
                      type: number
                      minimum: 0.25
                      maximum: 1024
                      description: The largest compute size.
                    settings:
                      type: object
                      properties:
                        pg_settings:
                          type: object
                          additionalProperties: {type: string}
                          description: >-
                            PostgreSQL settings. They replace the earlier ones, and take effect at the next start.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Endpoints]
      summary: Delete an endpoint
      description: The branch's data is not affected.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        '204': {description: There was nothing to delete.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/start:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    post:
      tags: [Endpoints]
      summary: Start an endpoint
      description: You rarely need this request, because a connection starts the endpoint too.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/suspend:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    post:
      tags: [Endpoints]
      summary: Suspend an endpoint
      description: This ends its sessions. The next connection wakes it.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/restart:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    post:
      tags: [Endpoints]
      summary: Restart an endpoint
      description: This ends its sessions, and applies changed settings.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  endpoint: {$ref: '#/components/schemas/Endpoint'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/roles:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Roles]
      summary: List roles
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {roles: {type: array, items: {$ref: '#/components/schemas/Role'}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Roles]
      summary: Create a role
      description: >-
        The response has the generated password. This wakes the branch's read-write endpoint. The role is a member of
        `helium_owner`, unless a JWKS or a Data API of the branch names it.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                role:
                  type: object
                  properties:
                    name: {type: string, description: 'The role''s name, up to 63 bytes.'}
                    no_login:
                      type: boolean
                      default: false
                      description: Creates a role that cannot log in and has no password.
                  required: [name]
              required: [role]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  role: {$ref: '#/components/schemas/Role'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/roles/{role_name}:
    parameters:
      - {$ref: '#/components/parameters/project_id'}
      - {$ref: '#/components/parameters/branch_id'}
      - {$ref: '#/components/parameters/role_name'}
    get:
      tags: [Roles]
      summary: Get a role
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: object, properties: {role: {$ref: '#/components/schemas/Role'}}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Roles]
      summary: Delete a role
      description: This wakes the branch's read-write endpoint.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  role: {$ref: '#/components/schemas/Role'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        '204': {description: There was nothing to delete.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/roles/{role_name}/reset_password:
    parameters:
      - {$ref: '#/components/parameters/project_id'}
      - {$ref: '#/components/parameters/branch_id'}
      - {$ref: '#/components/parameters/role_name'}
    post:
      tags: [Roles]
      summary: Reset a role's password
      description: The response has the new password. This wakes the branch's read-write endpoint.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  role: {$ref: '#/components/schemas/Role'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/roles/{role_name}/reveal_password:
    parameters:
      - {$ref: '#/components/parameters/project_id'}
      - {$ref: '#/components/parameters/branch_id'}
      - {$ref: '#/components/parameters/role_name'}
    get:
      tags: [Roles]
      summary: Get a role's password
      description: The status is 412 if Helium does not store the password, or if it was changed with SQL.
      x-key: writer
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: object, properties: {password: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/databases:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Databases]
      summary: List databases
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {databases: {type: array, items: {$ref: '#/components/schemas/Database'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Databases]
      summary: Create a database
      description: This wakes the branch's read-write endpoint.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                database:
                  type: object
                  properties:
                    name: {type: string, description: 'The database''s name, up to 63 bytes.'}
                    owner_name: {type: string, description: An existing role.}
                    locale:
                      type: string
                      description: >-
                        The locale that sorts text, such as `en-US` with the provider `icu`. The default is the
                        project's.
                    locale_provider:
                      type: string
                      enum: [libc, icu, builtin]
                      default: libc
                      description: The provider of `locale`. `icu` needs PostgreSQL 15, and `builtin` needs 17.
                  required: [name, owner_name]
              required: [database]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  database: {$ref: '#/components/schemas/Database'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/databases/{database_name}:
    parameters:
      - {$ref: '#/components/parameters/project_id'}
      - {$ref: '#/components/parameters/branch_id'}
      - {$ref: '#/components/parameters/database_name'}
    get:
      tags: [Databases]
      summary: Get a database
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {type: object, properties: {database: {$ref: '#/components/schemas/Database'}}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Databases]
      summary: Change a database
      description: This wakes the branch's read-write endpoint.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                database:
                  type: object
                  properties:
                    name: {type: string, description: The new name.}
                    owner_name: {type: string, description: The new owner.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  database: {$ref: '#/components/schemas/Database'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Databases]
      summary: Delete a database
      description: This wakes the branch's read-write endpoint.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  database: {$ref: '#/components/schemas/Database'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        '204': {description: There was nothing to delete.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/snapshots:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Snapshots]
      summary: List snapshots
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {snapshots: {type: array, items: {$ref: '#/components/schemas/Snapshot'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/snapshot:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Snapshots]
      summary: Create a snapshot
      description: >-
        A snapshot keeps one state of a branch beyond the retention period. It is in the same storage as the branch.
      parameters:
        - {name: name, in: query, description: The snapshot's name. The default is its id., schema: {type: string}}
        - name: lsn
          in: query
          description: The LSN of the state to keep. The default is the current state.
          schema: {type: string}
        - name: timestamp
          in: query
          description: The time of the state to keep. You cannot combine it with `lsn`.
          schema: {type: string, format: date-time}
        - name: expires_at
          in: query
          description: The time at which the snapshot is deleted automatically.
          schema: {type: string, format: date-time}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  snapshot: {$ref: '#/components/schemas/Snapshot'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/snapshots/{snapshot_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/snapshot_id'}]
    patch:
      tags: [Snapshots]
      summary: Change a snapshot
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                snapshot:
                  type: object
                  properties:
                    name: {type: string, description: The new name.}
                    expires_at:
                      type: string
                      format: date-time
                      nullable: true
                      description: The time at which the snapshot is deleted automatically. Null means never.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  snapshot: {$ref: '#/components/schemas/Snapshot'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Snapshots]
      summary: Delete a snapshot
      description: You cannot recover a deleted snapshot.
      responses:
        '202':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/snapshots/{snapshot_id}/restore:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/snapshot_id'}]
    post:
      tags: [Snapshots]
      summary: Restore a snapshot
      description: >-
        This creates a branch with an endpoint from the snapshot, so that you can check the data before you finalize the
        restore.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                name: {type: string, description: The name of the new branch.}
                target_branch_id:
                  type: string
                  description: The branch whose data is to be replaced. The default is the snapshot's source branch.
                finalize_restore: {type: boolean, default: false, description: Replaces the target's data immediately.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  roles: {type: array, items: {$ref: '#/components/schemas/Role'}}
                  databases: {type: array, items: {$ref: '#/components/schemas/Database'}}
                  connection_uris: {type: array, items: {$ref: '#/components/schemas/Connection'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/finalize_restore:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Snapshots]
      summary: Finalize the restore of a snapshot
      description: >-
        Send this request for the branch that the restore created. The target branch gets its data, and the previous
        state is kept as a branch.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                name:
                  type: string
                  description: The name of the branch that keeps the previous state. The default is `NAME_old_TIME`.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/backup_schedule:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Snapshots]
      summary: Get the backup schedule
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {schedule: {type: array, items: {$ref: '#/components/schemas/ScheduleItem'}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      tags: [Snapshots]
      summary: Set the backup schedule
      description: Helium takes snapshots of the branch at the scheduled times.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                schedule:
                  type: array
                  items: {$ref: '#/components/schemas/ScheduleItem'}
                  description: Up to 10 items. An empty list removes the schedule.
                previous:
                  type: array
                  items: {$ref: '#/components/schemas/ScheduleItem'}
                  description: The schedule that you have read. If it has changed since, the request fails with status 409.
              required: [schedule]
      responses:
        '200': {description: Success., content: {application/json: {schema: {type: object}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/operations:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Operations]
      summary: List operations
      description: Operations are listed from the newest to the oldest.
      parameters:
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
                  pagination: {type: object, properties: {cursor: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/operations/{operation_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/operation_id'}]
    get:
      tags: [Operations]
      summary: Get an operation
      description: Poll this route while the status is `running`.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {operation: {$ref: '#/components/schemas/Operation'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/logs/query:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Logs]
      summary: Search the logs
      description: Searches the PostgreSQL logs of the branch's endpoints.
      x-key: owner
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                since:
                  type: string
                  default: 1h
                  description: The length of the period, such as `30m`, `6h` or `7d`. The maximum is 7 days.
                start_time:
                  type: string
                  format: date-time
                  description: The start of the period. You cannot combine it with `since`.
                end_time: {type: string, format: date-time, description: The end of the period. The default is now.}
                limit:
                  type: integer
                  minimum: 1
                  maximum: 1000
                  default: 100
                  description: The maximum number of results.
                minimum_severity:
                  type: string
                  enum: [trace, debug, info, warn, error, fatal]
                  default: trace
                  description: Omits less severe records.
                severity_text: {type: string, description: Returns only records with exactly this `severity_text`.}
                body_contains: {type: string, description: Returns only records whose message contains this text.}
                sort_order: {type: string, enum: [desc, asc], default: desc, description: The order by time.}
                cursor: {type: string, description: The `next_cursor` of the previous page.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  logs: {type: array, items: {$ref: '#/components/schemas/LogRecord'}}
                  is_truncated: {type: boolean}
                  next_cursor: {type: string}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/logs/fields:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Logs]
      summary: List the fields of log records
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {type: object, properties: {fields: {type: array, items: {type: string}}}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/logs/fields/{field_name}/values:
    parameters:
      - {$ref: '#/components/parameters/project_id'}
      - {$ref: '#/components/parameters/branch_id'}
      - {$ref: '#/components/parameters/field_name'}
    get:
      tags: [Logs]
      summary: List the values of a log field
      x-key: owner
      parameters:
        - name: since
          in: query
          description: The length of the period, such as `30m`, `6h` or `7d`. The maximum is 7 days.
          schema: {type: string, default: 6h}
        - name: start_time
          in: query
          description: The start of the period. You cannot combine it with `since`.
          schema: {type: string, format: date-time}
        - name: end_time
          in: query
          description: The end of the period. The default is now.
          schema: {type: string, format: date-time}
        - name: limit
          in: query
          description: The maximum number of results.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {values: {type: array, items: {type: string}}, is_truncated: {type: boolean}}
        default: {$ref: '#/components/responses/Error'}

  /consumption_history/v2/projects:
    get:
      tags: [Usage]
      summary: Get the usage of projects
      description: The only metric is `compute_unit_seconds`.
      parameters:
        - name: from
          in: query
          required: true
          description: The start of the period, at most 200 timeframes before its end.
          schema: {type: string, format: date-time}
        - name: to
          in: query
          required: true
          description: The end of the period.
          schema: {type: string, format: date-time}
        - name: granularity
          in: query
          required: true
          description: The length of each timeframe.
          schema: {type: string, enum: [hourly, daily, monthly]}
        - name: project_ids
          in: query
          description: Selects these projects, separated by commas.
          schema: {type: string}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 10}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  projects: {type: array, items: {$ref: '#/components/schemas/Consumption'}}
                  pagination: {type: object, properties: {cursor: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /consumption_history/v2/branches:
    get:
      tags: [Usage]
      summary: Get the usage of branches
      description: >-
        The only metric is `compute_unit_seconds`. In each timeframe, the 50 purged branches of a project that used the
        most keep their ids. The other purged ones may be added up under the `branch_id` `purged-branches`.
      parameters:
        - name: from
          in: query
          required: true
          description: The start of the period, at most 200 timeframes before its end.
          schema: {type: string, format: date-time}
        - name: to
          in: query
          required: true
          description: The end of the period.
          schema: {type: string, format: date-time}
        - name: granularity
          in: query
          required: true
          description: The length of each timeframe.
          schema: {type: string, enum: [hourly, daily, monthly]}
        - name: project_ids
          in: query
          description: Selects these projects, separated by commas.
          schema: {type: string}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
        - name: branch_ids
          in: query
          description: Selects these branches, separated by commas.
          schema: {type: string}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branches: {type: array, items: {$ref: '#/components/schemas/Consumption'}}
                  pagination: {type: object, properties: {cursor: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /api_keys:
    get:
      tags: [API keys]
      summary: List API keys
      description: A user sees the user's personal keys. Any other key sees the keys within its own scope.
      x-key: account
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [API keys]
      summary: Create an API key
      description: Only this response contains the key itself. If a user creates it, it is a personal key.
      x-key: account
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                key_name: {type: string, description: The key's name.}
                read_only:
                  type: boolean
                  default: false
                  description: Whether the key can only read, and cannot see passwords.
                project_id: {type: string, description: Limits the key to this project.}
                branches_of:
                  type: string
                  description: >-
                    The id of a branch of `project_id`. The key can then use only the expiring branches that it creates
                    from this branch.
                expires_at:
                  type: string
                  format: date-time
                  description: >-
                    The time at which the key stops working. It cannot be later than the expiry of the calling key,
                    which is also the default.
              required: [key_name]
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}

  /api_keys/{key_id}:
    parameters: [{$ref: '#/components/parameters/key_id'}]
    delete:
      tags: [API keys]
      summary: Revoke an API key
      x-key: account
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/api_keys:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [API keys]
      summary: List the organization's API keys
      x-key: owner
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [API keys]
      summary: Create an API key for the organization
      description: The key has the rights of an admin of this organization, and belongs to no user.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                key_name: {type: string, description: The key's name.}
                read_only:
                  type: boolean
                  default: false
                  description: Whether the key can only read, and cannot see passwords.
                project_id: {type: string, description: Limits the key to this project.}
                branches_of:
                  type: string
                  description: >-
                    The id of a branch of `project_id`. The key can then use only the expiring branches that it creates
                    from this branch.
                expires_at:
                  type: string
                  format: date-time
                  description: >-
                    The time at which the key stops working. It cannot be later than the expiry of the calling key,
                    which is also the default.
              required: [key_name]
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/api_keys/{key_id}:
    parameters: [{$ref: '#/components/parameters/org_id'}, {$ref: '#/components/parameters/key_id'}]
    delete:
      tags: [API keys]
      summary: Revoke an API key of the organization
      x-key: owner
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/ApiKey'}}}}
        default: {$ref: '#/components/responses/Error'}

  /sources/check:
    post:
      tags: [Sources]
      summary: Check a source
      description: It changes nothing.
      x-key: member
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                source: {$ref: '#/components/schemas/SourceOptions'}
                project: {type: object, properties: {org_id: {type: string}}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  check: {$ref: '#/components/schemas/SourceCheck'}
        default: {$ref: '#/components/responses/Error'}
  /sources:
    post:
      tags: [Sources]
      summary: Create a project that follows a source
      description: Its branch `main` can be branched when the operation has finished. If the copy fails, the project is deleted.
      x-key: member
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                source: {$ref: '#/components/schemas/SourceOptions'}
                project:
                  type: object
                  properties:
                    name: {type: string}
                    org_id: {type: string}
                    history_retention_seconds: {type: integer}
                    settings: {type: object, properties: {max_inherited_role: {type: string, enum: [member, viewer, none]}}}
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  source: {$ref: '#/components/schemas/Source'}
                  project: {$ref: '#/components/schemas/Project'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
  /sources/{source_id}:
    parameters: [{name: source_id, in: path, required: true, schema: {type: string}, description: The id that the project had.}]
    delete:
      tags: [Sources]
      summary: Give up on the slot of a deleted project
      description: Only the operator can do this.
      x-key: operator
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  slot_dropped: {type: boolean}
                  keeps_trying: {type: boolean}
                  sql: {type: string, description: Removes the slot by hand.}
        default: {$ref: '#/components/responses/Error'}
  /projects/{project_id}/source:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Sources]
      summary: Get the status of the source
      description: Viewers get no address, error or problems.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  source: {$ref: '#/components/schemas/Source'}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Sources]
      summary: Pause, resume or change the source
      description: Unless the source stays paused, it is checked again.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                source:
                  type: object
                  properties:
                    paused: {type: boolean}
                    copy: {type: boolean, description: Starts a new copy.}
                    url: {type: string}
                    ca_certificate: {type: string, description: It needs `url` too.}
                    copy_bytes_per_second: {type: integer}
                    accepted_risks: {type: array, items: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  source: {$ref: '#/components/schemas/Source'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Sources]
      summary: Stop following, and drop the slot
      description: The branch keeps its data, and stays read-only.
      x-key: owner
      parameters: [{name: force, in: query, schema: {type: boolean}, description: Gives up if the source cannot be reached.}]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  slot_dropped: {type: boolean}
                  keeps_trying: {type: boolean}
                  sql: {type: string, description: Removes the slot by hand.}
        default: {$ref: '#/components/responses/Error'}
  /projects/{project_id}/source/cutover:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    post:
      tags: [Sources]
      summary: Cut over, or rehearse that
      description: In physical mode, the source must have `is_shut_down`. In logical mode, it must be read-only and have no other sessions.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                rehearsal: {type: boolean, description: Only starts a child that expires after a day.}
                force: {type: boolean, description: Accepts that the last commits may be missing.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  source: {$ref: '#/components/schemas/Source'}
                  branch: {$ref: '#/components/schemas/Branch'}
                  endpoints: {type: array, items: {$ref: '#/components/schemas/Endpoint'}}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}
  /projects/{project_id}/saved_queries:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Console]
      summary: List saved queries
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  saved_queries: {type: array, items: {$ref: '#/components/schemas/SavedQuery'}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Console]
      summary: Save a query
      description: All members of the project can read and change it. The server never runs it.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                saved_query:
                  type: object
                  properties:
                    name: {type: string, description: A name that no other saved query of the project has.}
                    sql: {type: string, description: The SQL text.}
                  required: [name, sql]
              required: [saved_query]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  saved_query: {$ref: '#/components/schemas/SavedQuery'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/saved_queries/{saved_query_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/saved_query_id'}]
    get:
      tags: [Console]
      summary: Get a saved query
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  saved_query: {$ref: '#/components/schemas/SavedQuery'}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Console]
      summary: Change a saved query
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                saved_query:
                  type: object
                  properties:
                    name: {type: string, description: A name that no other saved query of the project has.}
                    sql: {type: string, description: The SQL text.}
                    version: {type: integer, description: 'The version that you have read. If the query has changed since then, the status is 409.'}
                  required: [version]
              required: [saved_query]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  saved_query: {$ref: '#/components/schemas/SavedQuery'}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Console]
      summary: Delete a saved query
      parameters:
        - name: version
          in: query
          description: The version that you have read. If the query has changed since then, the status is 409.
          schema: {type: integer}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  saved_query: {$ref: '#/components/schemas/SavedQuery'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/webhooks:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Webhooks]
      summary: List webhooks
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhooks: {type: array, items: {$ref: '#/components/schemas/Webhook'}}
                  event_types: {type: array, items: {type: string}, description: The types that a webhook can subscribe to.}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [Webhooks]
      summary: Create a webhook
      description: A project can have 10 of them.
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                webhook:
                  type: object
                  properties:
                    url: {type: string, description: An `https` URL with a host name. A new webhook needs it.}
                    events: {type: array, items: {type: string}, description: 'Event types, or groups such as `branch.*`. An empty list means all events.'}
                    description: {type: string, description: What the webhook is for.}
                    enabled: {type: boolean, description: Whether events are sent. A new webhook is enabled.}
              required: [webhook]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhook: {$ref: '#/components/schemas/Webhook'}
                  secret: {type: string, description: The signing secret. No other response has it.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/webhooks/{webhook_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/webhook_id'}]
    get:
      tags: [Webhooks]
      summary: Get a webhook
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhook: {$ref: '#/components/schemas/Webhook'}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Webhooks]
      summary: Change a webhook
      x-key: owner
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                webhook:
                  type: object
                  properties:
                    url: {type: string, description: An `https` URL with a host name. A new webhook needs it.}
                    events: {type: array, items: {type: string}, description: 'Event types, or groups such as `branch.*`. An empty list means all events.'}
                    description: {type: string, description: What the webhook is for.}
                    enabled: {type: boolean, description: Whether events are sent. A new webhook is enabled.}
              required: [webhook]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhook: {$ref: '#/components/schemas/Webhook'}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Webhooks]
      summary: Delete a webhook
      description: Its undelivered events are dropped.
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhook: {$ref: '#/components/schemas/Webhook'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/webhooks/{webhook_id}/rotate_secret:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/webhook_id'}]
    post:
      tags: [Webhooks]
      summary: Rotate the signing secret
      description: The previous secret also signs for 24 hours.
      x-key: owner
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                revoke_previous: {type: boolean, default: false, description: Stops signing with the previous secret at once.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  webhook: {$ref: '#/components/schemas/Webhook'}
                  secret: {type: string, description: The signing secret. No other response has it.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/webhooks/{webhook_id}/test:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/webhook_id'}]
    post:
      tags: [Webhooks]
      summary: Send a test event
      description: The event has the type `webhook.test`, and is queued like any other.
      x-key: owner
      responses:
        '202':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  delivery: {$ref: '#/components/schemas/WebhookDelivery'}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/webhooks/{webhook_id}/deliveries:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/webhook_id'}]
    get:
      tags: [Webhooks]
      summary: List recent deliveries
      description: The list has the pending deliveries and the last 100 finished ones, newest first.
      x-key: owner
      parameters:
        - name: limit
          in: query
          description: The number of deliveries.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  deliveries: {type: array, items: {$ref: '#/components/schemas/WebhookDelivery'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/jwks:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [JWKS]
      summary: List JWKS URLs
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {jwks: {type: array, items: {$ref: '#/components/schemas/JwksEntry'}}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [JWKS]
      summary: Add a JWKS URL
      description: A project can have 20 of them.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                jwks_url: {type: string, description: An `https` URL with a host name.}
                provider_name: {type: string, description: The name of the identity provider.}
                branch_id: {type: string, description: Limits the entry to this branch.}
                jwt_audience: {type: string, description: The audience that tokens must have.}
                role_names: {type: array, items: {type: string}, description: 'The roles that tokens may use. The default is `authenticated` and `anonymous`.'}
              required: [jwks_url, provider_name]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  jwks: {$ref: '#/components/schemas/JwksEntry'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/data-api/{database_name}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}, {$ref: '#/components/parameters/database_name'}]
    get:
      tags: [JWKS]
      summary: Get the Data API of a database
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DataApi'}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [JWKS]
      summary: Switch the Data API on
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                jwks_url: {type: string, description: Adds this JWKS for the branch.}
                provider_name: {type: string, description: The name of the identity provider.}
                jwt_audience: {type: string, description: The audience that tokens must have.}
                add_default_grants: {type: boolean, description: Lets `authenticated` read and change all tables of the schema `public`.}
                skip_auth_schema: {type: boolean, description: Does not create the schema `auth`.}
                settings: {$ref: '#/components/schemas/DataApiSettings'}
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DataApi'}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [JWKS]
      summary: Replace the settings of the Data API
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                settings: {$ref: '#/components/schemas/DataApiSettings'}
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/DataApi'}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [JWKS]
      summary: Switch the Data API off
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/jwks/{jwks_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/jwks_id'}]
    delete:
      tags: [JWKS]
      summary: Delete a JWKS URL
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/JwksEntry'}}}}
        default: {$ref: '#/components/responses/Error'}

  /auth:
    get:
      tags: [Account]
      summary: Check an API key
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {account_id: {type: string}, auth_method: {type: string}}}
        default: {$ref: '#/components/responses/Error'}

  /users/me:
    get:
      tags: [Account]
      summary: Get the current user
      description: For a key without a user, the name is that of the key.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  id: {type: string}
                  login: {type: string}
                  name: {type: string}
                  email: {type: string}
                  plan: {type: string}
                  projects_limit: {type: integer}
                  branches_limit: {type: integer}
                  last_name: {type: string, description: Always empty.}
                  image: {type: string, description: Always empty.}
                  auth_accounts: {type: array, items: {type: object}, description: Always empty.}
                  active_seconds_limit: {type: integer, description: Always 0.}
                  max_autoscaling_limit: {type: integer, description: Always 0.}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Sign-in]
      summary: Change your name or password
      description: A new password ends your other sessions.
      x-key: session
      security: [{session: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                name: {type: string, description: The new name.}
                password: {type: string, description: The new password.}
                current_password: {type: string, description: It is not needed for an hour after a sign-in by link.}
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
        default: {$ref: '#/components/responses/Error'}

  /users/me/organizations:
    get:
      tags: [Account]
      summary: List organizations
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {organizations: {type: array, items: {$ref: '#/components/schemas/Organization'}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [Account]
      summary: Get the organization
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Organization'}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [People]
      summary: Rename an organization
      x-key: people
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {name: {type: string, description: The organization's name.}}
              required: [name]
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Organization'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [People]
      summary: Delete an organization
      description: It must have no projects.
      x-key: operator
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /regions:
    get:
      tags: [Account]
      summary: List regions
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {type: object, properties: {regions: {type: array, items: {type: object}}}}}
        default: {$ref: '#/components/responses/Error'}

  /console/config:
    get:
      tags: [Sign-in]
      summary: Get the ways to sign in
      x-key: none
      security: []
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  sso:
                    type: object
                    nullable: true
                    description: Null if single sign-on is off.
                    properties:
                      label: {type: string, description: The provider's name.}
                      required: {type: boolean, description: Whether passwords are refused.}
                  version: {type: string, description: Helium's version.}
        default: {$ref: '#/components/responses/Error'}

  /console/sign_in:
    post:
      tags: [Sign-in]
      summary: Sign in
      description: Send either `link`, or `email` and `password`. Wrong passwords slow further requests down.
      x-key: none
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                link: {type: string, description: The secret in a link from `helium console`.}
                email: {type: string, description: The email address.}
                password: {type: string, description: The password.}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  token:
                    type: string
                    description: >-
                      Send it in the header `X-Helium-Token`, together with the cookie that this response sets.
                  user: {$ref: '#/components/schemas/User'}
        default: {$ref: '#/components/responses/Error'}

  /console/sso/start:
    post:
      tags: [Sign-in]
      summary: Begin single sign-on
      x-key: none
      security: []
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {url: {type: string, description: 'The provider''s page, to which the browser must go.'}}
        default: {$ref: '#/components/responses/Error'}

  /console/sso/finish:
    post:
      tags: [Sign-in]
      summary: Finish single sign-on
      x-key: none
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                code: {type: string, description: The parameter of the provider's redirect.}
                state: {type: string, description: The parameter of the provider's redirect.}
              required: [code, state]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  token:
                    type: string
                    description: >-
                      Send it in the header `X-Helium-Token`, together with the cookie that this response sets.
                  user: {$ref: '#/components/schemas/User'}
        default: {$ref: '#/components/responses/Error'}

  /console/invitation:
    post:
      tags: [Sign-in]
      summary: Read an invitation
      x-key: none
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {token: {type: string, description: The secret in the invitation link.}}
              required: [token]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  email: {type: string, description: The invited address.}
                  role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
                  organization:
                    type: object
                    properties: {id: {type: string, description: The id.}, name: {type: string, description: The name.}}
                  has_account: {type: boolean, description: Whether a user with a password has this address.}
        default: {$ref: '#/components/responses/Error'}

  /console/invitation/accept:
    post:
      tags: [Sign-in]
      summary: Accept an invitation and sign in
      x-key: none
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                token: {type: string, description: The secret in the invitation link.}
                name: {type: string, description: A new user's name.}
                password:
                  type: string
                  description: A new password of at least 10 characters, or the existing user's password.
              required: [token, password]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  token:
                    type: string
                    description: >-
                      Send it in the header `X-Helium-Token`, together with the cookie that this response sets.
                  user: {$ref: '#/components/schemas/User'}
        default: {$ref: '#/components/responses/Error'}

  /console/me:
    get:
      tags: [Sign-in]
      summary: Get the signed-in user
      x-key: session
      security: [{session: []}]
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
        default: {$ref: '#/components/responses/Error'}

  /console/sign_out:
    post:
      tags: [Sign-in]
      summary: Sign out
      x-key: session
      security: [{session: []}]
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /users/me/invitations:
    post:
      tags: [Sign-in]
      summary: Accept an invitation as the signed-in user
      x-key: session
      security: [{session: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {token: {type: string, description: The secret in the invitation link.}}
              required: [token]
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
        default: {$ref: '#/components/responses/Error'}

  /sso:
    get:
      tags: [Sign-in]
      summary: Get the settings of single sign-on
      x-key: operator
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/SsoSettings'}}}
        default: {$ref: '#/components/responses/Error'}
    put:
      tags: [Sign-in]
      summary: Set up single sign-on
      description: A change of the issuer or the mappings ends the sessions of single sign-on users.
      x-key: operator
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                issuer: {type: string, description: The issuer URL. It is empty if single sign-on is off.}
                client_id: {type: string, description: The client id.}
                label: {type: string, description: The provider's name on the sign-in page.}
                scopes: {type: string, description: 'The scopes to request, separated by spaces.'}
                groups_claim: {type: string, description: The claim that lists a user's groups.}
                mappings:
                  type: array
                  description: The roles that groups give.
                  items:
                    type: object
                    properties:
                      group: {type: string, description: 'The group, or `*` for everyone.'}
                      org_id: {type: string, description: The organization.}
                      role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
                client_secret:
                  type: string
                  description: If you omit it and the issuer is unchanged, the stored secret stays.
              required: [issuer, client_id]
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/SsoSettings'}}}
        default: {$ref: '#/components/responses/Error'}
    patch:
      tags: [Sign-in]
      summary: Require single sign-on
      description: See [what stops working](../guides/single-sign-on.md#require-single-sign-on). A user whom that would lock out gets status 422.
      x-key: operator
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {required: {type: boolean, description: Whether single sign-on is required.}}
              required: [required]
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/SsoSettings'}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [Sign-in]
      summary: Turn single sign-on off
      x-key: operator
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /organizations:
    post:
      tags: [People]
      summary: Create an organization
      x-key: operator
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {name: {type: string, description: The organization's name.}}
              required: [name]
      responses:
        '201':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Organization'}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/members:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [People]
      summary: List members
      x-key: account
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  members:
                    type: array
                    items:
                      type: object
                      properties:
                        member: {$ref: '#/components/schemas/Member'}
                        user:
                          type: object
                          properties:
                            email: {type: string, description: The email address.}
                            name: {type: string, description: The name.}
                            last_sign_in_at:
                              type: string
                              format: date-time
                              description: The time of the last sign-in.
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/members/{member_id}:
    parameters: [{$ref: '#/components/parameters/org_id'}, {$ref: '#/components/parameters/member_id'}]
    patch:
      tags: [People]
      summary: Change a member's role
      x-key: people
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {role: {type: string, enum: [guest, viewer, member, admin], description: The role.}}
              required: [role]
      responses:
        '200': {description: Success., content: {application/json: {schema: {$ref: '#/components/schemas/Member'}}}}
        default: {$ref: '#/components/responses/Error'}
    delete:
      tags: [People]
      summary: Remove a member
      description: Only the operator can remove an organization's last admin.
      x-key: people
      responses:
        '200': {description: Success., content: {application/json: {schema: {type: object}}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/invitations:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [People]
      summary: List invitations
      x-key: people
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {invitations: {type: array, items: {$ref: '#/components/schemas/Invitation'}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      tags: [People]
      summary: Invite people
      description: Helium sends no mail. Only this response contains the links.
      x-key: people
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                invitations:
                  type: array
                  description: Up to 20 invitations.
                  items:
                    type: object
                    properties:
                      email: {type: string, description: The email address.}
                      role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
                    required: [email, role]
              required: [invitations]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {invitations: {type: array, items: {$ref: '#/components/schemas/Invitation'}}}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/invitations/{invitation_id}:
    parameters: [{$ref: '#/components/parameters/org_id'}, {$ref: '#/components/parameters/invitation_id'}]
    delete:
      tags: [People]
      summary: Withdraw an invitation
      x-key: people
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /users:
    get:
      tags: [People]
      summary: List all users
      x-key: operator
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {users: {type: array, items: {$ref: '#/components/schemas/User'}}}}
        default: {$ref: '#/components/responses/Error'}

  /users/{user_id}:
    parameters: [{$ref: '#/components/parameters/user_id'}]
    delete:
      tags: [People]
      summary: Remove a user
      description: This ends the user's sessions and revokes the user's personal keys.
      x-key: operator
      responses:
        '204': {description: Success.}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/audit_log:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [People]
      summary: Read an organization's audit log
      description: The newest entry comes first. A page can be short although there is another.
      x-key: people
      parameters:
        - {name: project_id, in: query, description: Lists only the entries of this project., schema: {type: string}}
        - {name: kind, in: query, description: Lists only the entries of this kind., schema: {type: string}}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  entries: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}
                  pagination:
                    type: object
                    properties: {cursor: {type: string, description: It is present if there is another page.}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/audit_log:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [People]
      summary: Read a project's audit log
      description: The newest entry comes first. A page can be short although there is another.
      x-key: people
      parameters:
        - {name: kind, in: query, description: Lists only the entries of this kind., schema: {type: string}}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  entries: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}
                  pagination:
                    type: object
                    properties: {cursor: {type: string, description: It is present if there is another page.}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/members:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [People]
      summary: List people's roles in a project
      description: The list has everybody in the project's organization. A guest gets only those who can see the project.
      x-key: people
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {members: {type: array, items: {$ref: '#/components/schemas/ProjectMember'}}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/members/{member_id}:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/member_id'}]
    patch:
      tags: [People]
      summary: Set a person's project role
      description: The person must belong to the project's organization. A project role never lowers the inherited role.
      x-key: people
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {project_role: {type: string, enum: [none, viewer, member, admin], description: The new project role.}}
              required: [project_role]
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema: {type: object, properties: {member: {$ref: '#/components/schemas/ProjectMember'}}}
        default: {$ref: '#/components/responses/Error'}

  /audit_log:
    get:
      tags: [People]
      summary: Read the whole audit log
      description: The newest entry comes first. A page can be short although there is another.
      x-key: operator
      parameters:
        - {name: project_id, in: query, description: Lists only the entries of this project., schema: {type: string}}
        - {name: kind, in: query, description: Lists only the entries of this kind., schema: {type: string}}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  entries: {type: array, items: {$ref: '#/components/schemas/AuditEntry'}}
                  pagination:
                    type: object
                    properties: {cursor: {type: string, description: It is present if there is another page.}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/sql_access:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Console]
      summary: Get the roles and databases for SQL sessions
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [access, roles, databases, default_role, default_database, can_create_editor_role, connection]
                properties:
                  access: {type: string, enum: [none, read_only, read_write], description: What the caller may do.}
                  roles:
                    type: array
                    description: The roles that can log in.
                    items:
                      type: object
                      required: [name, has_stored_password]
                      properties:
                        name: {type: string, description: The name.}
                        has_stored_password: {type: boolean, description: Whether a ticket needs no password.}
                  databases:
                    type: array
                    description: The databases.
                    items:
                      type: object
                      required: [name, owner_name]
                      properties:
                        name: {type: string, description: The name.}
                        owner_name: {type: string, description: The owner.}
                  default_role: {type: string, nullable: true, description: Null if no role can log in.}
                  default_database: {type: string, description: The oldest database.}
                  can_create_editor_role: {type: boolean, description: Whether the caller may create the role `editor`.}
                  connection:
                    type: object
                    nullable: true
                    description: Null if the branch has no primary.
                    required: [endpoint_id, host, pooler_host, port]
                    properties:
                      endpoint_id: {type: string, description: The primary's id.}
                      host: {type: string, description: The host name.}
                      pooler_host: {type: string, description: The host name for pooled connections.}
                      port: {type: integer, description: The proxy's port.}
                      address:
                        type: object
                        description: Present if connection strings contain this address instead of the host name.
                        required: [host, port, needs_tls]
                        properties:
                          host: {type: string, description: A name or an IP address.}
                          port: {type: integer, description: The port.}
                          needs_tls: {type: boolean, description: False for a loopback address.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/sql_tickets:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Console]
      summary: Issue a ticket for an SQL session
      description: >-
        The proxy accepts `ticket=TICKET` as the password of one WebSocket session, within 30 seconds. On a protected
        branch, members and project keys get a read-only compute. The status is 412 if the role's password is neither
        stored nor sent.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                role_name: {type: string, description: The role.}
                database_name: {type: string, description: The database.}
                endpoint_id: {type: string, description: The endpoint. The default is the primary.}
                lsn: {type: string, description: The LSN to read at.}
                timestamp: {type: string, format: date-time, description: The time to read at.}
                password: {type: string, description: 'The role''s password, if it is not stored.'}
                read_only: {type: boolean, default: false, description: Asks for a read-only compute.}
              required: [role_name, database_name]
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  ticket: {type: string, description: The ticket.}
                  expires_at: {type: string, format: date-time, description: The time at which it expires.}
                  read_only: {type: boolean, description: Whether the compute is read-only.}
                  endpoint_id: {type: string, description: The endpoint. The default is the primary.}
                  lsn: {type: string, description: The LSN to read at.}
                  timestamp: {type: string, format: date-time, description: The time to read at.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/editor_role:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    post:
      tags: [Console]
      summary: Create the role `editor`
      description: >-
        The role may read and write the database's existing tables, and create objects in the schema `editor`. Repeat
        the request to include newer tables.
      x-key: operator
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties: {database_name: {type: string, default: postgres, description: The database.}}
      responses:
        '201':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  role: {$ref: '#/components/schemas/Role'}
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/branches/{branch_id}/history:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/branch_id'}]
    get:
      tags: [Console]
      summary: Get a branch's write activity
      parameters:
        - name: from
          in: query
          description: The start of the range. The default is the start of the retained history.
          schema: {type: string, format: date-time}
        - name: to
          in: query
          description: The end of the range. The default is now.
          schema: {type: string, format: date-time}
        - name: buckets
          in: query
          description: The number of buckets.
          schema: {type: integer, minimum: 1, maximum: 240, default: 120}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [from, to, now, retained_from, oldest_lsn, last_lsn, buckets]
                properties:
                  from: {type: string, format: date-time, description: The start of the range.}
                  to: {type: string, format: date-time, description: The end of the range.}
                  now: {type: string, format: date-time, description: The server's time.}
                  retained_from:
                    type: string
                    format: date-time
                    description: The earliest time that you can read or restore.
                  oldest_lsn: {type: string, description: The start of the retained history.}
                  last_lsn: {type: string, description: Its end.}
                  buckets:
                    type: array
                    description: The buckets.
                    items:
                      type: object
                      required: [time, lsn, wal_bytes]
                      properties:
                        time: {type: string, format: date-time, description: The start of the bucket.}
                        lsn:
                          type: string
                          nullable: true
                          description: The last commit at its end. Null before the retained history.
                        wal_bytes: {type: integer, description: The WAL that was committed in it.}
        default: {$ref: '#/components/responses/Error'}

  /organizations/{org_id}/usage:
    parameters: [{$ref: '#/components/parameters/org_id'}]
    get:
      tags: [Console]
      summary: List the usage of each project
      parameters:
        - name: sort_by
          in: query
          description: The projects that use the most of this come first.
          schema: {type: string, enum: [compute, cpu, memory], default: compute}
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 100, default: 20}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [projects]
                properties:
                  projects:
                    type: array
                    description: The projects. Their order can change between two pages.
                    items:
                      type: object
                      required:
                        [project_id, name, is_deleted, active_seconds, compute_unit_seconds, cpu_cores, memory_bytes]
                      properties:
                        project_id: {type: string, description: The id.}
                        name: {type: string, description: The name.}
                        is_deleted: {type: boolean, description: Whether it is deleted but still stored.}
                        active_seconds: {type: integer, description: The running time of its endpoints in this month (UTC).}
                        compute_unit_seconds: {type: integer, description: That time multiplied by their sizes.}
                        cpu_cores: {type: number, description: The cores that its endpoints use now.}
                        memory_bytes: {type: number, description: The memory that its endpoints use now.}
                        stored_bytes:
                          type: integer
                          nullable: true
                          description: The size of its layer files and WAL in the object store. Null if it is unknown.
                  pagination:
                    type: object
                    properties: {cursor: {type: string, description: It is present if there is another page.}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/shards:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Console]
      summary: Get the size and lag of each shard
      description: The sizes are from each shard's latest report, and are null if there is none.
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                required: [split_phase, former_count, shards]
                properties:
                  split_phase:
                    type: string
                    enum: [none, copying, switching]
                    description: The phase of the running split.
                  former_count: {type: integer, description: The number of shards without those that a running split adds.}
                  shards:
                    type: array
                    description: The shards by number.
                    items:
                      type: object
                      required: [number, state, physical_bytes, unfiltered_bytes, lag_bytes]
                      properties:
                        number: {type: integer, description: The first shard has the number 0.}
                        state:
                          type: string
                          enum: [serving, copying, copied, moving, delayed, unavailable, unknown]
                          description: >-
                            A new shard of a split is `copying` and then `copied`. A shard is `delayed` while it lacks a
                            branch or has an error, and `unavailable` while its pageserver does not respond.
                        physical_bytes: {type: integer, nullable: true, description: The size of its layer files.}
                        unfiltered_bytes:
                          type: integer
                          nullable: true
                          description: The size of the files that still have blocks of other shards. It falls to 0 after a split.
                        lag_bytes:
                          type: integer
                          nullable: true
                          description: The WAL that it has yet to ingest on its slowest branch.
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/storage:
    parameters: [{$ref: '#/components/parameters/project_id'}]
    get:
      tags: [Console]
      summary: Get the storage of each branch
      parameters:
        - name: limit
          in: query
          description: The page size.
          schema: {type: integer, minimum: 1, maximum: 100, default: 50}
        - {name: cursor, in: query, description: The `pagination.cursor` of the previous page., schema: {type: string}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  branches:
                    type: array
                    description: The branches, the oldest first.
                    items:
                      type: object
                      properties:
                        branch_id: {type: string, description: The id.}
                        name: {type: string, description: The name.}
                        kind: {type: string, enum: [branch, snapshot, deleted], description: What it is.}
                        logical_bytes:
                          type: integer
                          nullable: true
                          description: The size of its relations. Null if it is unknown.
                        physical_bytes:
                          type: integer
                          nullable: true
                          description: The size of its own layer files. Null if it is unknown.
                        history_bytes:
                          type: integer
                          nullable: true
                          description: The part of them that is history. Null if it is unknown.
                        is_archived: {type: boolean, description: Whether it is archived.}
                  pagination:
                    type: object
                    properties: {cursor: {type: string, description: It is present if there is another page.}}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/metrics:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    get:
      tags: [Console]
      summary: Get an endpoint's time series
      description: >-
        Each series is as long as `time`. A value is null while the endpoint is suspended. A rate is the average
        while the endpoint was running, and a size or a count is the highest value of its interval.
      parameters:
        - {name: since, in: query, description: A duration of at most 14 days., schema: {type: string, default: 1h}}
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  interval_seconds: {type: integer, description: The time between two points. It grows with `since`.}
                  time: {type: array, description: 'The times, in Unix seconds.', items: {type: integer}}
                  series:
                    type: object
                    properties:
                      cpu_cores:
                        type: array
                        description: Seconds of processor time per second.
                        items: {type: number, nullable: true}
                      memory_bytes:
                        type: array
                        description: The endpoint's memory, without the kernel's page cache.
                        items: {type: number, nullable: true}
                      physical_bytes:
                        type: array
                        description: The size of the branch's own layer files.
                        items: {type: number, nullable: true}
                      connections: {type: array, description: Client sessions., items: {type: number, nullable: true}}
                      active_connections:
                        type: array
                        description: Sessions that run a statement.
                        items: {type: number, nullable: true}
                      commits_per_second: {type: array, description: Commits., items: {type: number, nullable: true}}
                      rollbacks_per_second:
                        type: array
                        description: Rollbacks.
                        items: {type: number, nullable: true}
                      rows_written_per_second:
                        type: array
                        description: Inserted, updated and deleted rows.
                        items: {type: number, nullable: true}
                      buffer_hit_ratio:
                        type: array
                        description: The share of block reads that shared buffers served.
                        items: {type: number, nullable: true}
                      cache_hit_ratio:
                        type: array
                        description: The share of the other reads that the local cache served.
                        items: {type: number, nullable: true}
                      lag_bytes:
                        type: array
                        description: >-
                          The WAL that a standby has not replayed, or that a primary's pageserver has not received.
                        items: {type: number, nullable: true}
                      logical_bytes:
                        type: array
                        description: The size of the relations.
                        items: {type: number, nullable: true}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/sessions:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    get:
      tags: [Console]
      summary: List an endpoint's sessions and locks
      description: The request does not wake the endpoint.
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  state: {type: string, enum: [ok, asleep], description: Whether the endpoint runs.}
                  sessions:
                    type: array
                    description: Up to 500 sessions.
                    items:
                      type: object
                      properties:
                        pid: {type: integer, description: The process id.}
                        role: {type: string, nullable: true, description: The role.}
                        database: {type: string, nullable: true, description: The database.}
                        application: {type: string, nullable: true, description: The application's name.}
                        state: {type: string, nullable: true, description: The state.}
                        wait_event: {type: string, nullable: true, description: What it waits for.}
                        query: {type: string, nullable: true, description: The last query. Null for a superuser.}
                        connected_at:
                          type: string
                          format: date-time
                          nullable: true
                          description: The start of the session.
                        transaction_started_at:
                          type: string
                          format: date-time
                          nullable: true
                          description: The start of the transaction.
                        query_started_at:
                          type: string
                          format: date-time
                          nullable: true
                          description: The start of the query.
                        blocked_by: {type: array, description: The sessions that block it., items: {type: integer}}
                  locks:
                    type: array
                    description: Up to 500 locks.
                    items:
                      type: object
                      properties:
                        pid: {type: integer, nullable: true, description: The process id.}
                        type: {type: string, description: The type of lock.}
                        mode: {type: string, description: The mode.}
                        granted: {type: boolean, description: Whether it is held.}
                        database: {type: string, nullable: true, description: The database.}
                        relation_oid: {type: integer, nullable: true, description: The relation.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/slow_queries:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    get:
      tags: [Console]
      summary: List an endpoint's slowest statements
      description: The request does not wake the endpoint. The statements of superusers are left out.
      x-key: writer
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  state: {type: string, enum: [ok, asleep, disabled], description: Whether there are statistics.}
                  queries:
                    type: array
                    description: The 100 statements with the highest total time.
                    items:
                      type: object
                      properties:
                        query_id: {type: string, nullable: true, description: PostgreSQL's id of the statement.}
                        role: {type: string, description: The role.}
                        database: {type: string, description: The database.}
                        query: {type: string, nullable: true, description: The text.}
                        calls: {type: integer, description: The number of executions.}
                        total_ms: {type: number, description: Their total time.}
                        mean_ms: {type: number, description: Their mean time.}
                        max_ms: {type: number, description: The longest time.}
                        rows: {type: integer, description: The rows returned or changed.}
                        blocks_hit: {type: integer, description: Blocks found in shared buffers.}
                        blocks_read: {type: integer, description: Blocks read.}
        default: {$ref: '#/components/responses/Error'}

  /projects/{project_id}/endpoints/{endpoint_id}/slow_queries/enable:
    parameters: [{$ref: '#/components/parameters/project_id'}, {$ref: '#/components/parameters/endpoint_id'}]
    post:
      tags: [Console]
      summary: Turn on statement statistics
      description: >-
        This creates a function that reads `pg_stat_statements` in the database `postgres`. The endpoint keeps running.
        Send the request again after an upgrade, and in a schema-only or anonymized branch.
      x-key: owner
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties: {operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}}
        default: {$ref: '#/components/responses/Error'}

  /cluster:
    get:
      tags: [Console]
      summary: Get the state of the cluster
      x-key: operator
      responses:
        '200':
          description: Success.
          content:
            application/json:
              schema:
                type: object
                properties:
                  id: {type: string, description: The cluster's id.}
                  version: {type: string, description: Helium's version.}
                  daemons:
                    type: array
                    description: The daemons.
                    items:
                      type: object
                      properties:
                        name: {type: string, description: The name.}
                        is_up: {type: boolean, description: Whether it runs.}
                        address: {type: string, description: The address of its status port.}
                  nodes:
                    type: array
                    description: The nodes. It is empty for a cluster on one machine.
                    items:
                      type: object
                      properties:
                        name: {type: string, description: The name.}
                        address: {type: string, description: The host at which other nodes reach it.}
                        zone: {type: string, description: The zone.}
                        roles: {type: string, description: 'The roles, separated by commas.'}
                        health: {type: string, enum: [up, down, unknown], description: The health.}
                        is_draining: {type: boolean, description: Whether its data is moved to other nodes.}
                        is_leader: {type: boolean, description: Whether it is the leader of several control nodes.}
                        release: {type: string, description: The release of Helium that it has reported last. It is empty if there is no report.}
                        timelines: {type: integer, description: The number of branches whose WAL it stores.}
                        tenants: {type: integer, description: The number of projects whose pages it serves.}
                        endpoints: {type: integer, description: The number of endpoints that run on it.}
                  findings:
                    type: array
                    description: Up to 200 findings, the most urgent first.
                    items:
                      type: object
                      properties:
                        id: {type: string, description: The kind of finding.}
                        severity: {type: string, enum: [problem, warning], description: A problem needs action.}
                        is_critical: {type: boolean, description: True for a problem that makes clients fail now.}
                        message: {type: string, description: What is wrong.}
                        effect: {type: string, description: What users notice.}
                        runbook: {type: string, description: The section of the documentation that says what to do.}
                        node: {type: string, description: 'The node, or empty.'}
                        project_id: {type: string, description: 'The project, or empty.'}
                        branch_id: {type: string, description: 'The branch, or empty.'}
                        branch_name: {type: string, description: Its name.}
                        wal_copies: {type: integer, nullable: true, description: Its copies of WAL.}
                  redundancy:
                    type: object
                    properties:
                      target_copies:
                        type: integer
                        description: The number of copies of WAL that a branch should have.
                      copies: {type: integer, description: The lowest number of copies that any branch has.}
                      disks: {type: integer, description: The number of disks that those copies are on at most.}
                      branches: {type: integer, description: The number of branches.}
                      branches_with_wal: {type: integer, description: The number of branches that were written to.}
                  recovery_point:
                    type: object
                    properties:
                      has_object_store: {type: boolean, description: Whether the cluster has an object store.}
                      wal_lag_seconds:
                        type: number
                        nullable: true
                        description: The age of the oldest commit that the object store lacks. Null if it is unknown.
                      state_lag_seconds:
                        type: number
                        nullable: true
                        description: >-
                          The age of the oldest change of the state that the object store lacks. Null if it is unknown.
                  operations: {type: array, items: {$ref: '#/components/schemas/Operation'}}
        default: {$ref: '#/components/responses/Error'}

components:
  securitySchemes:
    apiKey: {type: http, scheme: bearer}
    session: {type: apiKey, in: header, name: X-Helium-Token}
  parameters:
    project_id: {name: project_id, in: path, required: true, description: The project's id., schema: {type: string}}
    branch_id: {name: branch_id, in: path, required: true, description: The branch's id., schema: {type: string}}
    endpoint_id: {name: endpoint_id, in: path, required: true, description: The endpoint's id., schema: {type: string}}
    saved_query_id: {name: saved_query_id, in: path, required: true, description: The saved query's id., schema: {type: string}}
    webhook_id: {name: webhook_id, in: path, required: true, description: The webhook's id., schema: {type: string}}
    role_name: {name: role_name, in: path, required: true, description: The role's name., schema: {type: string}}
    database_name:
      name: database_name
      in: path
      required: true
      description: The database's name.
      schema: {type: string}
    snapshot_id: {name: snapshot_id, in: path, required: true, description: The snapshot's id., schema: {type: string}}
    diff_id: {name: diff_id, in: path, required: true, description: The diff's id., schema: {type: string}}
    merge_request_id:
      name: merge_request_id
      in: path
      required: true
      description: The merge request's id.
      schema: {type: string}
    row_history_id:
      name: row_history_id
      in: path
      required: true
      description: The row history's id.
      schema: {type: string}
    operation_id:
      name: operation_id
      in: path
      required: true
      description: The operation's id.
      schema: {type: string}
    field_name:
      name: field_name
      in: path
      required: true
      description: The name of a field of log records.
      schema: {type: string}
    key_id: {name: key_id, in: path, required: true, description: The API key's id., schema: {type: string}}
    org_id:
      name: org_id
      in: path
      required: true
      description: The organization's id.
      schema: {type: string}
    member_id:
      name: member_id
      in: path
      required: true
      description: The member's id.
      schema: {type: string}
    invitation_id:
      name: invitation_id
      in: path
      required: true
      description: The invitation's id.
      schema: {type: string}
    user_id:
      name: user_id
      in: path
      required: true
      description: The user's id.
      schema: {type: string}
    jwks_id: {name: jwks_id, in: path, required: true, description: The id of the JWKS entry., schema: {type: string}}
  responses:
    Error:
      description: The request failed.
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  schemas:
    Project:
      type: object
      required: [id, org_id, name, pg_version, created_at]
      properties:
        id: {type: string, description: 'The id, which is also the tenant id.'}
        name: {type: string, description: The name.}
        org_id: {type: string, description: The organization that owns the project.}
        effective_role:
          type: string
          enum: [viewer, member, admin]
          description: The caller's role in the project. The limits of an API key apply in addition.
        pg_version: {type: integer, description: The PostgreSQL major version of the default branch.}
        proxy_host: {type: string, description: The domain of the endpoints' host names.}
        store_passwords: {type: boolean, description: Whether Helium stores the passwords of roles.}
        history_retention_seconds: {type: integer, description: The retention period. The list of projects omits it.}
        settings: {$ref: '#/components/schemas/ProjectSettings'}
        default_endpoint_settings: {$ref: '#/components/schemas/EndpointDefaults'}
        deleted_at: {type: string, format: date-time, description: 'The time of deletion, if the project is deleted.'}
        recoverable_until:
          type: string
          format: date-time
          description: The time until which you can recover the deleted project.
        active_time_seconds: {type: integer, description: The time for which endpoints have run in this month.}
        compute_time_seconds: {type: integer, description: That time multiplied by the smallest compute size.}
        consumption_period_start: {type: string, format: date-time, description: The start of this month.}
        consumption_period_end: {type: string, format: date-time, description: The end of this month.}
        branch_logical_size_limit: {type: integer, description: 'The size quota of a branch in MB, or 0.'}
        branch_logical_size_limit_bytes: {type: integer, description: The same in bytes.}
        active_time: {type: integer, description: 'The same as `active_time_seconds`.'}
        synthetic_storage_size:
          type: integer
          description: The compressed size of all branches and their history, without retained WAL and without the changes that the pageserver has only in memory. It is measured once a minute.
        data_storage_bytes_hour: {type: integer, description: That size multiplied by the hours for which it was stored this month.}
        cpu_used_sec: {type: integer, description: 'The same as `compute_time_seconds`.'}
        written_data_bytes: {type: integer, description: The WAL that was written this month.}
        data_transfer_bytes: {type: integer, description: Always 0.}
        creation_source: {type: string, description: 'Always `helium`.'}
        region_id: {type: string, description: The only region.}
        provisioner: {type: string, description: 'Always `k8s-pod`, for compatibility.'}
        platform_id: {type: string, description: 'Always `helium`.'}
        owner_id: {type: string, description: The account that owns the project.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    Split:
      type: object
      required: [status, former_shards, shards, is_automatic, is_committed, created_at]
      properties:
        status: {type: string, enum: [running, finished, canceled, failed], description: A canceled or failed split has changed nothing.}
        former_shards: {type: integer, description: The number of shards before the split.}
        shards: {type: integer, description: The number of shards after it.}
        is_automatic: {type: boolean, description: Whether the size of the project has caused it.}
        is_committed: {type: boolean, description: Whether it is too late to cancel it.}
        progress:
          type: object
          description: Present while the split runs.
          properties:
            message: {type: string, description: 'What it is doing, and how much is left.'}
        error:
          type: object
          description: Present if the split has failed, or if its last step must be retried.
          properties:
            message: {type: string, description: The reason.}
        created_at: {type: string, format: date-time, description: The time of the request.}
        ended_at: {type: string, format: date-time, description: The time of its end.}

    ProjectSettings:
      type: object
      properties:
        max_inherited_role:
          type: string
          enum: [member, viewer, none]
          default: member
          description: The highest role that the organization's viewers and members [inherit](permissions.md#roles-in-a-project).
        allowed_ips:
          type: object
          properties:
            ips:
              type: array
              items: {type: string}
              description: >-
                Up to 200 addresses, subnets (`10.0.0.0/8`) or ranges (`10.0.0.1-10.0.0.9`) that may connect through the
                proxy, and read rows through the API. An empty list allows all.
            protected_branches_only: {type: boolean, description: Whether the list applies only to protected branches.}
        quota:
          type: object
          properties:
            active_time_seconds:
              type: integer
              minimum: 0
              description: The monthly limit for the running time of endpoints. 0 means no limit.
            compute_time_seconds:
              type: integer
              minimum: 0
              description: The monthly limit for the running time multiplied by the compute size. 0 means no limit.
            logical_size_bytes:
              type: integer
              minimum: 0
              description: The size limit for each branch. 0 means no limit.
        point_in_time_access:
          type: string
          enum: [database_owners, all_roles]
          default: database_owners
          description: Which roles may connect to an earlier state of a branch.
        enable_logical_replication:
          type: boolean
          default: false
          description: >-
            Sets `wal_level` to `logical` on all endpoints, and lets the roles of the API replicate. Enabling it
            restarts the running endpoints, and cannot be undone.
        egress:
          type: string
          description: >-
            Where the project's endpoints may connect to: `none`, `public`, or a list of networks and ports. The field
            exists only in a cluster that isolates tenants. Only `helium project set` on the server can change it.
        superuser:
          type: boolean
          description: >-
            Whether the roles of the API are superusers. Only `helium project set` on the server can change it. Any
            other value than the current one is refused with 403.
        pg_settings:
          type: object
          additionalProperties: {type: string}
          description: >-
            PostgreSQL settings for all endpoints of the project, from their next start. An endpoint's own settings
            take precedence. A request changes only the settings that it names, and an empty value removes one. The
            allowed names are the same as for an endpoint.
        project_keys_copy_protected_branches:
          type: boolean
          default: true
          description: Whether a key for one project may create branches and snapshots of a protected branch.
    EndpointDefaults:
      type: object
      properties:
        suspend_timeout_seconds:
          type: integer
          minimum: -1
          maximum: 604800
          description: The idle time after which the endpoint is suspended. 0 means 5 minutes, and -1 means never.
        autoscaling_limit_min_cu:
          type: number
          minimum: 0.25
          maximum: 1024
          description: The smallest compute size. Sizes set CPU and memory only with the setting `compute-limits`.
        autoscaling_limit_max_cu: {type: number, minimum: 0.25, maximum: 1024, description: The largest compute size.}
        pg_settings:
          type: object
          additionalProperties: {type: string}
          description: PostgreSQL settings. They apply to endpoints that you create afterwards.
    Branch:
      type: object
      required: [id, project_id, name, default, protected, created_at]
      properties:
        id: {type: string, description: 'The id, which starts with `br-`.'}
        project_id: {type: string, description: The project.}
        name: {type: string, description: The name.}
        pg_version: {type: integer, description: The major version of PostgreSQL.}
        parent_id: {type: string, description: 'The parent, if there is one.'}
        parent_lsn: {type: string, description: The LSN at which the branch starts.}
        parent_timestamp: {type: string, format: date-time, description: 'The time of that point, if it is known.'}
        current_state:
          type: string
          enum: [init, ready, resetting, archived]
          description: The state. Only the request for a single branch reports `archived`.
        default: {type: boolean, description: Whether this is the project's default branch.}
        has_source: {type: boolean, description: The branch has the data of an outside server and is read-only.}
        protected: {type: boolean, description: Whether the branch is protected.}
        logical_size:
          type: integer
          description: The size of all databases in bytes. Only the request for a single branch reports it.
        expires_at:
          type: string
          format: date-time
          description: The time at which the branch is deleted automatically.
        restore_status: {type: string, enum: [restored], description: Present while the branch is a restored snapshot that is not finalized.}
        restored_as: {type: string, description: The branch that such a branch replaces when its restore is finalized.}
        last_reset_at: {type: string, format: date-time, description: The time of the last reset or restore.}
        recovery:
          type: object
          required: [deleted_at, recoverable_until, deletion_method]
          properties:
            deleted_at:
              type: string
              format: date-time
              description: The time of deletion, if the branch is deleted.
            recoverable_until: {type: string, format: date-time, description: The time until which you can recover it.}
            deletion_method: {type: string, enum: [user, ttl], description: '`ttl` means that the branch expired.'}
        active_time_seconds: {type: integer, description: The time for which endpoints have run in this month.}
        compute_time_seconds: {type: integer, description: That time multiplied by the smallest compute size.}
        state_changed_at: {type: string, format: date-time, description: The time of creation or of the last reset.}
        primary: {type: boolean, description: 'The same as `default`.'}
        init_source:
          type: string
          enum: [parent-data, schema-only]
          description: The value is `schema-only` for a schema-only or anonymized branch.
        belongs_to_another_key:
          type: boolean
          description: True if the branch belongs to a restricted key other than the caller. Only a request for one branch returns it.
        cpu_used_sec: {type: integer, description: 'The same as `compute_time_seconds`.'}
        written_data_bytes: {type: integer, description: The WAL that was written this month.}
        data_transfer_bytes: {type: integer, description: Always 0.}
        creation_source: {type: string, description: 'Always `helium`.'}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    MaskingRule:
      type: object
      properties:
        database_name: {type: string, description: The database.}
        schema_name: {type: string, description: The schema.}
        table_name: {type: string, description: 'The table. For a partition, name its root table.'}
        column_name: {type: string, description: 'The column, or `*` for the whole table.'}
        kind:
          type: string
          enum: [keep, 'null', constant, expression, email, name, number, uuid, empty]
          description: >-
            The kind of rule. A whole table can have `keep` or `empty`. A request may omit the kind if it has one of the next
            two fields.
        masking_value: {type: string, description: The value of a constant.}
        masking_function: {type: string, description: 'An SQL expression, or a call of a supported `anon` function.'}
        join_group:
          type: string
          description: >-
            A name that you choose, for the kinds `email`, `name`, `number` and `uuid`. Columns with the same one get equal
            results for equal values, so they still join. Columns that a foreign key connects do not need it.
      required: [database_name, schema_name, table_name, column_name]
    MaskingColumn:
      type: object
      properties:
        database_name: {type: string, description: The database.}
        schema_name: {type: string, description: The schema.}
        table_name: {type: string, description: The table.}
        column_name: {type: string, description: The column.}
        type: {type: string, description: The column's type.}
        nullable: {type: boolean, description: Whether the column accepts NULL.}
        unique: {type: boolean, description: Whether the column is unique by itself.}
        kinds: {type: array, items: {type: string}, description: The kinds of rules that fit the column.}
        kind: {type: string, nullable: true, description: The kind of the rule that applies.}
        origin:
          type: string
          nullable: true
          enum: [rule, foreign_key, parent_table, table, generated]
          description: Where the rule comes from. A generated column needs no rule.
        references: {type: string, description: The column from which this one can inherit through a foreign key.}
        needs_rule: {type: boolean, description: Whether the column makes an anonymized copy fail.}
    Refresh:
      type: object
      description: Makes an anonymized branch refresh from its origin, which is the branch that it was copied from.
      properties:
        schedule:
          type: array
          items: {$ref: '#/components/schemas/ScheduleItem'}
          description: When the branch refreshes. With an empty list, it refreshes only on request.
        max_age_seconds:
          type: integer
          description: The branches on a generation are deleted this long after a refresh has replaced it. 0 means never.
        writable:
          type: boolean
          default: false
          description: If false, new endpoints get `default_transaction_read_only`, because a refresh discards writes.
        stable_pseudonyms: {type: boolean, default: false, description: Whether all generations use one stored hash key.}
        generations:
          type: array
          description: The copies that are still stored, oldest first. Only responses have this field.
          items:
            type: object
            properties:
              number: {type: integer, description: The first copy has the number 1.}
              created_at: {type: string, format: date-time, description: The time at which its copy began.}
              current: {type: boolean, description: Whether the anonymized branch itself uses it.}
              weaker_rules: {type: boolean, description: Whether it has values that later rules mask.}
              expires_at: {type: string, format: date-time, description: The time at which its branches are deleted.}
              branch_names: {type: array, items: {type: string}, description: The branches and snapshots that use it.}
            required: [number, created_at, current, weaker_rules, branch_names]
    BranchCopy:
      type: object
      required: [branch_id, branch_name, kind, status]
      properties:
        branch_id: {type: string, description: The new branch.}
        branch_name: {type: string, description: Its name.}
        project_id: {type: string, description: Its project.}
        kind: {type: string, enum: [anonymized, schema_only], description: What is copied.}
        source_project_id: {type: string, description: The project of the source. The three fields of the source are empty if you cannot see it.}
        source_branch_id: {type: string, description: The source.}
        source_branch_name: {type: string, description: The name that the source had.}
        operation_id: {type: string, description: The operation of the latest run.}
        refresh: {$ref: '#/components/schemas/Refresh'}
        status:
          type: string
          enum: [running, finished, failed, canceled, initialized]
          description: The status of the latest run. An `initialized` branch has only its schema until you anonymize it.
        progress:
          type: object
          properties:
            message: {type: string, description: What the run is doing.}
            done: {type: integer, description: The bytes of tables that it has copied.}
            total: {type: integer, description: 'The bytes of all tables, or 0 if the step has no measure.'}
        error:
          type: object
          properties:
            message: {type: string, description: Why the run has failed. It quotes no value of a table.}
        report:
          type: object
          properties:
            databases: {type: integer, description: The number of databases.}
            tables: {type: integer, description: The number of tables whose rows were copied.}
            rows: {type: integer, description: The number of rows.}
            masked_columns:
              type: array
              description: The columns that were masked.
              items: {type: object, properties: {column: {type: string}, kind: {type: string}}}
            emptied_tables: {type: array, items: {type: string}, description: The tables that have the rule `empty`.}
            kept_without_rule:
              type: array
              items: {type: string}
              description: The columns that Neon's routes have copied unchanged, because they have no rule.
            warnings: {type: array, items: {type: string}, description: What differs from the source or was left out.}
          required: [databases, tables, rows]
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    AnonymizedStatus:
      type: object
      properties:
        project_id: {type: string, description: The project.}
        branch_id: {type: string, description: The branch.}
        state:
          type: string
          enum: [created, initialized, initialization_error, anonymizing, anonymized, error]
          description: The state.
        status_message: {type: string, description: 'The progress, the error or the warnings of the latest run.'}
        failed_at: {type: string, format: date-time, description: The time at which the latest run has failed.}
        last_run:
          type: object
          properties:
            started_at: {type: string, format: date-time, description: The start of the latest run.}
            completed_at: {type: string, format: date-time, description: Its end.}
            triggered_by_username: {type: string, description: The name of the key or user that has started it.}
            masked_columns: {type: integer, description: The number of columns that it has masked.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    NewEndpoint:
      type: object
      properties:
        type:
          type: string
          enum: [read_write, read_only]
          default: read_write
          description: A branch can have one read-write endpoint. A read-only endpoint is a read replica.
        name: {type: string, description: A name to display.}
        suspend_timeout_seconds:
          type: integer
          minimum: -1
          maximum: 604800
          description: The idle time after which the endpoint is suspended. 0 means 5 minutes, and -1 means never.
        disabled: {type: boolean, description: Whether the endpoint is suspended and refuses to start.}
        autoscaling_limit_min_cu:
          type: number
          minimum: 0.25
          maximum: 1024
          description: The smallest compute size. Sizes set CPU and memory only with the setting `compute-limits`.
        autoscaling_limit_max_cu: {type: number, minimum: 0.25, maximum: 1024, description: The largest compute size.}
        settings:
          type: object
          properties:
            pg_settings:
              type: object
              additionalProperties: {type: string}
              description: PostgreSQL settings. They replace the earlier ones, and take effect at the next start.
    Endpoint:
      type: object
      required: [id, project_id, branch_id, type, current_state, suspend_timeout_seconds, disabled]
      properties:
        id: {type: string, description: 'The id, which starts with `ep-`.'}
        project_id: {type: string, description: The project.}
        branch_id: {type: string, description: The branch.}
        type:
          type: string
          enum: [read_write, read_only]
          description: A read-only endpoint is a read replica, or shows an earlier state.
        host: {type: string, description: 'The host name. It includes the proxy''s port, unless that is 5432.'}
        current_state:
          type: string
          enum: [init, active, idle]
          description: '`init` means starting, and `idle` means not running.'
        last_active:
          type: string
          format: date-time
          description: The time of the last activity. Only the request for a single running endpoint reports it.
        name: {type: string, description: A name to display.}
        suspend_timeout_seconds:
          type: integer
          minimum: -1
          maximum: 604800
          description: The idle time after which the endpoint is suspended. 0 means 5 minutes, and -1 means never.
        disabled: {type: boolean, description: Whether the endpoint is suspended and refuses to start.}
        autoscaling_limit_min_cu:
          type: number
          minimum: 0.25
          maximum: 1024
          description: The smallest compute size. Sizes set CPU and memory only with the setting `compute-limits`.
        autoscaling_limit_max_cu: {type: number, minimum: 0.25, maximum: 1024, description: The largest compute size.}
        settings:
          type: object
          properties:
            pg_settings:
              type: object
              additionalProperties: {type: string}
              description: PostgreSQL settings. They replace the earlier ones, and take effect at the next start.
        resources:
          type: object
          description: What a running endpoint uses. It is present only with the setting `compute-limits`.
          properties:
            current_cu: {type: number, description: The size that counts towards usage now.}
            used_cores: {type: number, description: 'The processor time of the last second, in cores.'}
            used_memory_bytes: {type: integer, description: 'The memory in use, without the page cache.'}
            guaranteed_memory_bytes: {type: integer, description: The memory that is guaranteed now.}
            memory_limit_bytes: {type: integer, description: The limit on memory that applies now.}
            oom_kills: {type: integer, description: The processes that were killed for lack of memory since the start.}
            pending_restart: {type: boolean, description: Whether the size has changed since PostgreSQL's settings were derived from it.}
        keeps_awake: {type: array, items: {type: string}, description: What keeps a running endpoint from suspending.}
        proxy_host: {type: string, description: The domain of the host name.}
        pooler_enabled: {type: boolean, description: A field for compatibility that has no effect.}
        pooler_mode: {type: string, description: 'Always `transaction`.'}
        passwordless_access: {type: boolean, description: Always false.}
        creation_source: {type: string, description: 'Always `helium`.'}
        region_id: {type: string, description: The only region.}
        provisioner: {type: string, description: 'Always `k8s-pod`, for compatibility.'}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    Role:
      type: object
      properties:
        name: {type: string, description: The name.}
        branch_id: {type: string, description: The branch.}
        authentication_method: {type: string, enum: [password, no_login], description: Whether the role can log in.}
        password: {type: string, description: The password. Only the responses to changes have it.}
        protected: {type: boolean, description: Always false.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    Database:
      type: object
      properties:
        id: {type: integer, description: A number that is derived from the branch and the name.}
        name: {type: string, description: The name.}
        branch_id: {type: string, description: The branch.}
        owner_name: {type: string, description: The role that owns the database.}
        locale: {type: string, description: The locale that sorts text.}
        locale_provider: {type: string, enum: [libc, icu, builtin], description: The provider of that locale.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    Connection:
      type: object
      properties:
        connection_uri: {type: string, description: A connection string with the password.}
        jdbc_url: {type: string, description: The same for Java's JDBC driver.}
        connection_parameters:
          type: object
          properties:
            host: {type: string, description: 'The host name, without a port.'}
            pooler_host: {type: string, description: The host name for pooled connections.}
            port: {type: integer, description: The proxy's port.}
            database: {type: string, description: The database.}
            role: {type: string, description: The owner of the database.}
            password: {type: string, description: The role's password.}
    RequestedState:
      type: object
      properties:
        branch_id: {type: string, description: The branch or snapshot.}
        timestamp: {type: string, format: date-time, description: A time in the branch's history. The default is now.}
        lsn: {type: string, description: An LSN in the branch's history.}
      required: [branch_id]
    DiffState:
      type: object
      required: [branch_id, branch_name]
      properties:
        branch_id: {type: string, description: The branch or snapshot.}
        branch_name: {type: string, description: Its name.}
        lsn: {type: string, description: The LSN that was read.}
        timestamp: {type: string, format: date-time, description: The time that was requested.}
        is_merge_base: {type: boolean, description: Whether the state is a merge base.}
    JobProgress:
      type: object
      required: [phase]
      properties:
        phase: {type: string, description: The current step.}
        message: {type: string, description: What that step is doing.}
        done: {type: integer, description: The finished part of the step.}
        total: {type: integer, description: 'The size of the step, or 0 if it is unknown.'}
    Diff:
      type: object
      required: [id, status, from, to, created_at]
      properties:
        id: {type: string, description: The id.}
        status: {type: string, enum: [running, finished, failed, canceled], description: The status.}
        progress: {$ref: '#/components/schemas/JobProgress'}
        error: {type: object, required: [message], properties: {message: {type: string, description: Why the work has failed.}}}
        created_at: {type: string, format: date-time, description: The time of the request.}
        ended_at: {type: string, format: date-time, description: The time at which the work ended.}
        expires_at: {type: string, format: date-time, description: The time at which the result is deleted.}
        database_name: {type: string, description: The database that was read.}
        role_name: {type: string, description: The role that read it.}
        from: {$ref: '#/components/schemas/DiffState'}
        to: {$ref: '#/components/schemas/DiffState'}
        full: {type: boolean, description: Whether all rows were read.}
        schema_only: {type: boolean, description: Whether only the schema was compared.}
        summary:
          type: object
          required: [schema_changes, tables_changed, rows_added, rows_removed, rows_changed, not_compared]
          properties:
            schema_changes: {type: integer, description: The number of schema changes. This and the next fields need a finished diff.}
            tables_changed: {type: integer, description: The number of tables with changed rows.}
            rows_added: {type: integer, description: The number of added rows.}
            rows_removed: {type: integer, description: The number of removed rows.}
            rows_changed: {type: integer, description: The number of changed rows.}
            not_compared: {type: integer, description: The number of things that were not compared.}
        schema_changes: {type: array, items: {$ref: '#/components/schemas/SchemaChange'}, description: 'The objects that differ.'}
        tables: {type: array, items: {$ref: '#/components/schemas/DiffTable'}, description: 'The tables whose rows differ.'}
        sequences: {type: array, items: {$ref: '#/components/schemas/DiffSequence'}, description: 'The sequences whose values differ.'}
        not_compared: {type: array, items: {$ref: '#/components/schemas/NotCompared'}, description: 'What may differ although the diff does not show it.'}
        statistics:
          type: object
          properties:
            tables: {type: integer, description: The number of tables that were compared.}
            whole_tables: {type: integer, description: How many of them were read completely.}
            blocks_read: {type: integer, description: The blocks that were read in both states.}
            rows_read: {type: integer, description: The rows that were read in both states.}
    SchemaChange:
      type: object
      required: [change, kind, name]
      properties:
        change: {type: string, enum: [added, removed, changed], description: The kind of change.}
        kind: {type: string, description: 'The kind of object, such as `table` or `index`.'}
        name: {type: string, description: The object's name.}
        old_name: {type: string, description: 'Its former name, if it was renamed.'}
        old_definition: {type: string, description: Its definition in `from`.}
        new_definition: {type: string, description: Its definition in `to`.}
    DiffColumn:
      type: object
      required: [name, type]
      properties:
        name: {type: string, description: The column's name.}
        type: {type: string, description: Its type.}
    DiffTable:
      type: object
      required: [rows_added, rows_removed, rows_changed, id, name, columns, key]
      properties:
        id: {type: integer, description: The table's number in this diff.}
        name: {type: string, description: 'Its name with the schema, as in SQL.'}
        old_name: {type: string, description: 'Its former name, if it was renamed.'}
        columns: {type: array, items: {$ref: '#/components/schemas/DiffColumn'}, description: 'The columns of the rows, in their order.'}
        key: {type: array, items: {type: string}, description: 'The columns that pair the rows. Without a key, rows are only added and removed.'}
        rows_added: {type: integer, description: The number of added rows.}
        rows_removed: {type: integer, description: The number of removed rows.}
        rows_changed: {type: integer, description: The number of changed rows.}
    DiffSequence:
      type: object
      required: [name, old_value, new_value]
      properties:
        name: {type: string, description: The sequence's name.}
        old_value: {type: string, nullable: true, description: 'Its value in `from`, or null if it was unused.'}
        new_value: {type: string, nullable: true, description: Its value in `to`. It can be up to 32 ahead of the last one used.}
    NotCompared:
      type: object
      required: [kind, name, reason]
      properties:
        kind: {type: string, description: 'The kind of object, such as `unlogged_table`.'}
        name: {type: string, description: The object's name. It can be empty.}
        reason: {type: string, description: Why it was not compared.}
    DiffRow:
      type: object
      required: [change, old, new, changed_columns, count]
      properties:
        change: {type: string, enum: [added, removed, changed], description: The kind of change.}
        old:
          type: object
          nullable: true
          additionalProperties: {type: string, nullable: true}
          description: The row in `from`. Values are in PostgreSQL's text form, or null.
        new:
          type: object
          nullable: true
          additionalProperties: {type: string, nullable: true}
          description: The row in `to`.
        changed_columns: {type: array, items: {type: string}, description: 'The columns whose values differ.'}
        truncated_columns: {type: array, items: {type: string}, description: 'The columns whose values were cut.'}
        count: {type: integer, description: The number of equal rows. It exceeds 1 only in a table without a key.}
    MergeRequest:
      type: object
      required: [id, kind, title, description, source_branch_id, source_branch_name, target_branch_id, target_branch_name,
                 database_name, role_name, tables, status, revision, conflict_count, approval, created_by, created_at,
                 updated_at]
      properties:
        id: {type: string, description: The id.}
        kind: {type: string, enum: [merge, restore_table, revert_transaction, revert_merge], description: The kind.}
        title: {type: string, description: The title.}
        description: {type: string, description: The description.}
        source_branch_id: {type: string, description: 'The source. For an undo, it is the target.'}
        source_branch_name: {type: string, description: The source's name.}
        target_branch_id: {type: string, description: The branch that is changed.}
        target_branch_name: {type: string, description: The target's name.}
        database_name: {type: string, description: The database.}
        role_name: {type: string, description: The role that reads and writes.}
        tables: {type: array, items: {type: string}, description: The selected tables. It is empty for all tables.}
        timestamp: {type: string, description: The time of `restore_table`.}
        lsn: {type: string, description: The LSN of `restore_table`.}
        xid: {type: integer, description: The transaction of `revert_transaction`.}
        reverted_merge_request_id: {type: string, description: The request that `revert_merge` reverts.}
        status:
          type: string
          enum: [preparing, conflicts, ready, failed, merging, merged, closed]
          description: The target was changed only if this is `merged`. While it is `merging`, that is not known yet.
        revision: {type: integer, description: 'It rises when the source state, the base, the diff, the SQL, the rules or a choice changes.'}
        edit_count: {type: integer, description: 'How often the request was changed or updated. A client that approves without a review must check that all those edits were its own.'}
        progress: {$ref: '#/components/schemas/JobProgress'}
        error:
          type: object
          required: [message]
          properties:
            message: {type: string, description: 'Why the request has failed or is blocked, or why the last attempt to merge changed nothing.'}
        source:
          type: object
          required: [lsn]
          properties:
            branch_id: {type: string, description: The branch of the pinned state.}
            lsn: {type: string, description: Its LSN.}
        base:
          type: object
          required: [lsn, kind]
          properties:
            branch_id: {type: string, description: A branch whose history has the base.}
            lsn: {type: string, description: Its LSN.}
            kind: {type: string, enum: [fork, merge, undo], description: Why this state is the base.}
            merge_request_id: {type: string, description: The earlier merge whose source is the base.}
        diff_id: {type: string, description: The diff from the base to the source.}
        migration: {type: string, description: The SQL that runs instead of generated scripts.}
        with_rows: {type: boolean, description: Whether rows are merged after the migration.}
        schema_only: {type: boolean, description: Whether no rows are merged.}
        no_scripts: {type: boolean, description: Whether only rows are merged.}
        accept: {type: array, items: {type: string}, description: The risks that do not stop the merge.}
        rules: {type: array, items: {$ref: '#/components/schemas/MergeRule'}, description: The project's rules at the last preparation.}
        scripts:
          type: object
          description: The SQL that Helium has generated.
          required: [before, after]
          properties:
            before: {type: string, description: SQL that runs before the rows are written.}
            after: {type: string, description: SQL that runs after the rows are written.}
        resolve_all: {type: string, enum: [source, target], description: The side that wins each conflict without a resolution.}
        conflict_count: {type: integer, description: The number of unresolved conflicts.}
        resolution_count: {type: integer, description: The number of stored resolutions.}
        result: {$ref: '#/components/schemas/MergeResult'}
        digest: {type: string, description: 'The SHA-256 of the rehearsed diff, the stored code, the SQL, the rules, the choices, the database and the role. An approval is valid for one digest.'}
        approval:
          type: object
          required: [required, approved]
          properties:
            required: {type: boolean, description: Whether the request is open and its target is protected.}
            approved: {type: boolean, description: Whether an admin has approved this revision.}
            approved_by: {type: string, description: The admin's address or the name of the key.}
            approved_at: {type: string, format: date-time, description: The time of the approval.}
        created_by: {type: string, description: The user's address or the name of the key.}
        created_at: {type: string, format: date-time, description: The time of the creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
        merged_by: {type: string, description: Who applied the request.}
        merged_at: {type: string, format: date-time, description: The time of the merge.}
    MergeResult:
      type: object
      description: The outcome of the latest rehearsal or merge. Each list has at most 1,000 entries.
      properties:
        outcome: {type: string, description: '`ready`, `blocked` or `merged`.'}
        xid: {type: integer, description: The id of the merge's transaction.}
        enum_values: {type: array, items: {type: string}, description: SQL that adds enum values. It is committed before the merge.}
        tables: {type: array, items: {$ref: '#/components/schemas/MergeCounts'}, description: The changed tables.}
        totals: {$ref: '#/components/schemas/MergeCounts'}
        sequences: {type: array, items: {$ref: '#/components/schemas/MergeSequence'}, description: 'The sequences that are advanced, with `schema`, `name`, `from` and `to`.'}
        problems:
          type: array
          items: {$ref: '#/components/schemas/MergeProblem'}
          description: Why the merge is blocked.
        accepted: {type: array, items: {$ref: '#/components/schemas/MergeProblem'}, description: The problems that were found and accepted.}
        locks:
          type: array
          items: {$ref: '#/components/schemas/MergeLock'}
          description: The relations that the merge locks against others or rewrites.
        locked_ms: {type: integer, description: How many milliseconds the locks were held.}
        stored_code:
          type: array
          items: {$ref: '#/components/schemas/MergeNote'}
          description: >-
            The triggers, functions and other code that the scripts create or change, and that will later run with the rights of
            other roles, and the scripts' changes to roles.
        not_merged: {type: array, items: {$ref: '#/components/schemas/MergeNote'}, description: 'What the merge leaves out, with `object` and `reason`.'}
    MergeProblem:
      type: object
      required: [kind, message]
      properties:
        kind: {type: string, description: The kind of problem.}
        message: {type: string, description: What is wrong.}
        hint: {type: string, description: What to do.}
        object: {type: string, description: The table or other object.}
        constraint: {type: string, description: The violated constraint.}
        detail: {type: string, description: The message of PostgreSQL. It can contain values of rows.}
        acceptable: {type: boolean, description: Whether the kind can be listed in `accept`.}
    MergeLock:
      type: object
      required: [schema, name, kind, mode, blocks, rewritten]
      properties:
        schema: {type: string, description: The relation's schema.}
        name: {type: string, description: Its name.}
        kind: {type: string, description: 'Such as `table` or `sequence`.'}
        mode: {type: string, description: The lock mode.}
        blocks: {type: string, enum: [reads and writes, writes, writes of the changed rows, schema changes], description: What must wait.}
        rewritten: {type: boolean, description: Whether the merge rewrites the table.}
    MergeSequence:
      type: object
      required: [schema, name, from, to]
      properties:
        schema: {type: string, description: The sequence's schema.}
        name: {type: string, description: Its name.}
        from: {type: string, description: Its value before the merge.}
        to: {type: string, description: Its value afterwards.}
    MergeNote:
      type: object
      required: [object, reason]
      properties:
        object: {type: string, description: What the note is about.}
        reason: {type: string, description: What the reviewer should know.}
    MergeCounts:
      type: object
      required: [inserted, updated, deleted, equal, conflicts, unresolved]
      properties:
        schema: {type: string, description: The table's schema. The totals have none.}
        name: {type: string, description: The table's name.}
        inserted: {type: integer, description: The rows that are inserted into the target.}
        updated: {type: integer, description: The rows that are updated.}
        deleted: {type: integer, description: The rows that are deleted.}
        equal: {type: integer, description: 'The rows that both sides deleted, or that a rule has decided.'}
        conflicts: {type: integer, description: The conflicts.}
        unresolved: {type: integer, description: The conflicts without a resolution.}
    MergeConflict:
      type: object
      required: [id, version, schema, table, kind, key, columns, conflicting_columns, base, source, target, resolution, stale]
      properties:
        id: {type: string, description: 'The id, which is the same in every rehearsal. A row that both sides changed without a conflict has none.'}
        version: {type: string, description: It changes when one of the three rows does.}
        schema: {type: string, description: The table's schema.}
        table: {type: string, description: The table's name.}
        kind: {type: string, description: 'One of [the kinds of conflicts](../guides/merge.md#kinds-of-conflicts).'}
        key: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'The key of the row. It is empty for a conflict of a whole table.'}
        columns: {type: array, items: {type: string}, description: The columns in their order.}
        conflicting_columns: {type: array, items: {type: string}, description: The columns that a resolution decides.}
        equal_columns: {type: array, items: {type: string}, description: The columns that a rule has decided.}
        base: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'The row in the base, with values as text. It is null if there is no row.'}
        source: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'The row in the source.'}
        target: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'The row in the target.'}
        truncated: {type: array, items: {type: string}, description: The columns whose values were cut at 16 kB.}
        count: {type: integer, description: The number of rows in a conflict of a whole table.}
        choices: {type: array, items: {type: string, enum: [source, target, edit]}, description: 'The valid choices, if they are limited.'}
        resolution: {type: string, nullable: true, enum: [source, target, edit], description: The choice that was applied.}
        resolved_values: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'The values of the choice `edit`.'}
        stale: {type: boolean, description: Whether a resolution is void because the rows have changed since.}
    MergeRule:
      type: object
      required: [table, column, rule]
      properties:
        table: {type: string, description: 'A table, named as in SQL, or `*` for all tables.'}
        column: {type: string, description: 'The name of a column, without quotes.'}
        rule: {type: string, enum: [once, sum, greatest, source, target], description: 'The [rule](../guides/merge.md#rules-for-columns).'}
    MergeResolution:
      type: object
      properties:
        conflict_id: {type: string, description: The conflict's id.}
        version: {type: string, description: 'The version that you have seen. If the conflict has another one, the status is 409.'}
        choice: {type: string, nullable: true, enum: [source, target, edit], description: The choice. Null removes the resolution.}
        values: {type: object, nullable: true, additionalProperties: {type: string, nullable: true}, description: 'For `edit`, the new values as text. A conflicting column that you omit follows `resolve_all`. Without that, and in a `serial_key` conflict, it keeps the value of the target.'}
    RowHistory:
      type: object
      required: [id, status]
      properties:
        id: {type: string, description: The id.}
        status: {type: string, enum: [running, finished, failed, canceled], description: The status.}
        progress: {$ref: '#/components/schemas/JobProgress'}
        error: {type: object, required: [message], properties: {message: {type: string, description: Why the work has failed.}}}
        created_at: {type: string, format: date-time, description: The time of the request.}
        ended_at: {type: string, format: date-time, description: The time at which the work ended.}
        expires_at: {type: string, format: date-time, description: The time at which the result is deleted.}
        database_name: {type: string, description: The database that was read.}
        role_name: {type: string, description: The role that read it.}
        branch_id: {type: string, description: The branch or snapshot.}
        branch_name: {type: string, description: Its name.}
        lsn: {type: string, description: The LSN at which the list begins.}
        timestamp: {type: string, format: date-time, description: The time that was requested.}
        table: {type: string, description: The table that was requested.}
        key: {type: object, additionalProperties: {type: string}, description: The key that was requested.}
        columns: {type: array, items: {$ref: '#/components/schemas/DiffColumn'}, description: 'The columns in the newest state. All versions use these names.'}
        versions: {type: array, items: {$ref: '#/components/schemas/RowVersion'}, description: 'The versions found so far, from the newest to the oldest.'}
        end:
          type: string
          enum: [created, limit, retention]
          description: >-
            Why the list ends: nothing older was found, a limit was reached, or older history has expired or may not be
            read.
    RowVersion:
      type: object
      required: [change, values, changed_columns, xid, lsn, committed_at]
      properties:
        change:
          type: string
          enum: [added, changed, removed, unknown]
          description: What the transaction did. It is `unknown` if the state before it cannot be read.
        values:
          type: object
          nullable: true
          additionalProperties: {type: string, nullable: true}
          description: The row after the transaction, or null if it was deleted.
        changed_columns: {type: array, items: {type: string}, description: 'The columns that the transaction changed.'}
        truncated_columns: {type: array, items: {type: string}, description: 'The columns whose values were cut after 10,000 bytes.'}
        xid: {type: integer, nullable: true, description: 'The id of the transaction, if it is known.'}
        lsn: {type: string, nullable: true, description: 'The LSN of its commit, if that is known.'}
        committed_at: {type: string, format: date-time, nullable: true, description: 'The time of its commit, if that is known.'}
    Snapshot:
      type: object
      required: [id, name, source_branch_id, lsn, manual, created_at]
      properties:
        id: {type: string, description: The id.}
        name: {type: string, description: The name.}
        source_branch_id: {type: string, description: The branch that the snapshot was taken of.}
        lsn: {type: string, description: The LSN of the state that it keeps.}
        timestamp: {type: string, format: date-time, description: 'The time of that state, if it is known.'}
        manual: {type: boolean, description: False if a backup schedule took the snapshot.}
        expires_at:
          type: string
          format: date-time
          description: The time at which the snapshot is deleted automatically.
        created_at: {type: string, format: date-time, description: The time of creation.}
    ScheduleItem:
      type: object
      properties:
        frequency:
          type: string
          enum: [hourly, daily, weekly, monthly, yearly]
          description: How often a snapshot is taken, or a branch is refreshed.
        hour: {type: integer, minimum: 0, maximum: 23, default: 0, description: The hour in UTC.}
        day:
          type: integer
          minimum: 1
          maximum: 31
          default: 1
          description: The day of the month. In a weekly schedule, 1 is Monday and 7 is Sunday.
        month: {type: integer, minimum: 1, maximum: 12, default: 1, description: The month of a yearly schedule.}
        retention_seconds:
          type: integer
          minimum: 3600
          description: How long each snapshot is kept. If you omit it, snapshots are kept forever.
      required: [frequency]
    Operation:
      type: object
      required: [id, project_id, action, status, total_duration_ms, created_at]
      properties:
        id: {type: string, description: The id.}
        project_id: {type: string, description: The project.}
        branch_id: {type: string, description: 'The branch, if the operation concerns one.'}
        endpoint_id: {type: string, description: 'The endpoint, if the operation concerns one.'}
        action: {type: string, description: 'The kind of change, such as `create_timeline` or `start_compute`.'}
        status: {type: string, enum: [running, finished, failed], description: The state.}
        error: {type: string, description: The reason for the last failure.}
        progress: {type: string, description: What a running upgrade is doing.}
        warnings: {type: array, items: {type: string}, description: What you should know about the result of an upgrade.}
        failures_count: {type: integer, description: The number of failed attempts.}
        total_duration_ms: {type: integer, description: The time from the creation to the last change.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    LogRecord:
      type: object
      properties:
        timestamp: {type: string, format: date-time, description: The time of the record.}
        source: {type: string, description: The kind of process that wrote the record.}
        service_name: {type: string, description: 'Always `postgres`.'}
        entity_id: {type: string, description: The endpoint's id.}
        severity_text: {type: string, description: The severity as text.}
        severity_number:
          type: integer
          description: The severity on OpenTelemetry's scale, where 9 is information and 17 is an error.
        message: {type: string, description: 'The message, truncated at 16 kB.'}
        attributes: {type: object, description: The `pid` of the process.}
    Consumption:
      type: object
      properties:
        project_id: {type: string, description: The project.}
        branch_id: {type: string, description: 'The branch, if you requested branches.'}
        periods:
          type: array
          items: {type: object}
          description: >-
            One object. Its list `consumption` has `timeframe_start`, `timeframe_end` and `metrics` for each timeframe
            with usage.
    ApiKey:
      type: object
      properties:
        id: {type: integer, description: The id.}
        name: {type: string, description: The name.}
        key: {type: string, description: The key itself. Only the response to its creation has it.}
        read_only: {type: boolean, description: Whether the key can only read.}
        project_id: {type: string, description: The project to which the key is limited.}
        branches_of: {type: string, description: 'For a restricted key, the branch from which it creates its own.'}
        expires_at: {type: string, format: date-time, description: The time at which the key stops working.}
        source_key_id: {type: integer, description: The key that has created this one. Both end together.}
        source_user_id: {type: string, description: The admin who has created this key of an organization. It ends with that role.}
        created_by:
          oneOf: [{type: string}, {type: object}]
          description: The id of the account that created the key. In a list, it is an object with that `id`.
        revoked: {type: boolean, description: True in the response to its revocation.}
        last_used_at: {type: string, format: date-time, description: The time of its last use.}
        last_used_from_addr: {type: string, description: The client address of its last use.}
        created_at: {type: string, format: date-time, description: The time of creation.}
    DataApiSettings:
      type: object
      properties:
        db_schemas: {type: array, items: {type: string}, description: The exposed schemas. The first is the default.}
        db_anon_role: {type: string, description: The role of requests without a token. They are refused if it is absent.}
        db_max_rows: {type: integer, description: The most rows that a read returns from one table.}
        db_aggregates_enabled: {type: boolean, description: Whether requests may use aggregate functions. The default is false.}
        db_extra_search_path: {type: string, description: 'The schemas that follow the exposed one on the search path, separated by commas. The default is `public`.'}
        jwt_role_claim_key: {type: string, description: The path of the claim that names the role.}
        server_cors_allowed_origins: {type: string, description: 'The origins that may read responses, separated by commas.'}
    DataApi:
      type: object
      properties:
        url: {type: string, description: The URL for clients.}
        status: {type: string, description: Always `active`.}
        settings: {$ref: '#/components/schemas/DataApiSettings'}
    SourceOptions:
      type: object
      required: [url]
      properties:
        url: {type: string, description: A PostgreSQL URI with the password. It is stored encrypted and never returned.}
        ca_certificate: {type: string, description: The authority that verifies the server as PEM.}
        mode: {type: string, enum: [auto, physical, logical]}
        copy_bytes_per_second: {type: integer, description: The rate limit of a copy. The default is none.}
        accepted_risks: {type: array, items: {type: string}, description: Ids of problems with the level `risk`.}
    SourceProblem:
      type: object
      required: [id, level, message]
      properties:
        id: {type: string}
        level: {type: string, enum: [note, warning, risk, blocker]}
        message: {type: string}
        fix: {type: string, description: SQL to run on the source. It may be empty.}
    SourceCheck:
      type: object
      required: [mode, problems]
      properties:
        mode: {type: string, enum: [physical, logical]}
        address: {type: string}
        pg_version: {type: integer}
        is_standby: {type: boolean}
        size_bytes: {type: integer}
        problems: {type: array, items: {$ref: '#/components/schemas/SourceProblem'}}
        can_follow: {type: boolean, description: There is no blocker and all risks are accepted.}
    Source:
      type: object
      required: [branch_id, mode, state]
      properties:
        branch_id: {type: string}
        mode: {type: string, enum: [physical, logical]}
        state: {type: string, enum: [copying, connecting, following, paused, needs_copy, removing, cut_over]}
        lsn: {type: string, description: The position of the source that is durable in Helium.}
        lag_bytes: {type: integer}
        lag_seconds: {type: number}
        complete_until: {type: string, format: date-time, description: The branch has all commits before this time.}
        retained_bytes: {type: integer, description: The WAL that the slot holds on the source.}
        copied_bytes: {type: integer}
        copy_bytes: {type: integer}
        is_standby: {type: boolean, description: The lag and the time then refer to that standby.}
        is_shut_down: {type: boolean, description: The source has stopped cleanly and Helium has all of its WAL.}
        is_verifying: {type: boolean, description: The rehearsal of a logical cutover is still comparing all tables.}
        address: {type: string}
        slot: {type: string}
        accepted_risks: {type: array, items: {type: string}}
        problems: {type: array, items: {$ref: '#/components/schemas/SourceProblem'}}
        error: {type: string}
    SavedQuery:
      type: object
      required: [id, name, sql, version, updated_by, created_at, updated_at]
      properties:
        id: {type: string, description: The id.}
        name: {type: string, description: The name.}
        sql: {type: string, description: The SQL text.}
        version: {type: integer, description: A number that increases with each change.}
        updated_by: {type: string, description: The user or the API key that made the last change.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    Webhook:
      type: object
      properties:
        id: {type: string, description: 'The id, which starts with `wh-`.'}
        url: {type: string, description: The URL that receives the events.}
        events: {type: array, items: {type: string}, description: The event types and groups. An empty list means all events.}
        description: {type: string, description: What the webhook is for.}
        enabled: {type: boolean, description: Whether events are sent.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    WebhookDelivery:
      type: object
      properties:
        id: {type: string, description: The value of the header `webhook-id`.}
        event_type: {type: string, description: The type of the event.}
        status: {type: string, enum: [pending, delivered, failed], description: A failed delivery is not attempted again.}
        attempts: {type: integer, description: The number of attempts so far.}
        created_at: {type: string, format: date-time, description: The time of the event.}
        last_attempt_at: {type: string, format: date-time, description: The time of the last attempt.}
        next_attempt_at: {type: string, format: date-time, description: The earliest time of the next attempt.}
        response_status: {type: integer, description: The HTTP status of the last attempt.}
        error: {type: string, description: Why the last attempt failed.}
        payload: {type: object, description: The body of the request.}
    JwksEntry:
      type: object
      properties:
        role_names: {type: array, items: {type: string}, description: The roles that tokens may use.}
        fetch_error: {type: string, description: Why the keys could not be fetched the last time.}
        id: {type: string, description: The id.}
        project_id: {type: string, description: The project.}
        branch_id: {type: string, description: The branch to which the entry is limited.}
        jwks_url: {type: string, description: The URL.}
        provider_name: {type: string, description: The name of the identity provider.}
        jwt_audience: {type: string, description: The audience that tokens must have.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        updated_at: {type: string, format: date-time, description: The time of the last change.}
    User:
      type: object
      required: [id, email, name, is_operator, has_password, is_sso, organizations]
      properties:
        id: {type: string, description: The id.}
        email: {type: string, description: The email address. It is empty for the built-in operator.}
        name: {type: string, description: The name.}
        is_operator: {type: boolean, description: Whether the user manages the cluster.}
        is_sso: {type: boolean, description: Whether the user signs in through single sign-on.}
        has_password: {type: boolean, description: Whether the user has a password.}
        needs_current_password:
          type: boolean
          description: Whether this session needs the current password to set a new one.
        organizations:
          type: array
          description: The user's organizations.
          items:
            type: object
            required: [id, name, role]
            properties:
              id: {type: string, description: The id.}
              name: {type: string, description: The name.}
              role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
        created_at: {type: string, format: date-time, description: The time of creation.}
        last_sign_in_at: {type: string, format: date-time, description: The time of the last sign-in.}
    ProjectMember:
      type: object
      required: [id, email, name, is_sso, inherited_role, project_role, effective_role]
      properties:
        id: {type: string, description: The user's id.}
        email: {type: string, description: The email address.}
        name: {type: string, description: The name.}
        is_sso: {type: boolean, description: Whether the user signs in through single sign-on.}
        has_unverified_email: {type: boolean, description: Whether the identity provider has not confirmed the address.}
        inherited_role: {type: string, enum: [none, viewer, member, admin], description: The role that comes from the organization.}
        project_role: {type: string, enum: [none, viewer, member, admin], description: The role that was given in this project.}
        effective_role: {type: string, enum: [none, viewer, member, admin], description: The higher of the two.}
    Member:
      type: object
      properties:
        id: {type: string, description: 'The id, which is the user''s id.'}
        user_id: {type: string, description: The user's id.}
        org_id: {type: string, description: The organization's id.}
        role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
        project_roles:
          type: array
          description: The user's roles in single projects. Only the list of members has them, and only for an admin.
          items: {type: object, properties: {project_id: {type: string}, name: {type: string}, role: {type: string}}}
        from_sso: {type: boolean, description: Whether a group of the identity provider gives the user a role here.}
        joined_at: {type: string, format: date-time, description: The time at which the user was created.}
    Invitation:
      type: object
      properties:
        id: {type: string, description: The id.}
        email: {type: string, description: The invited address.}
        org_id: {type: string, description: The organization's id.}
        role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
        link: {type: string, description: The link. Only the response to its creation has it.}
        invited_by: {type: string, description: The id of the inviting user.}
        invited_at: {type: string, format: date-time, description: The time of creation.}
        expires_at: {type: string, format: date-time, description: The time at which the link stops working.}
    AuditEntry:
      type: object
      properties:
        id: {type: integer, description: The id. Later entries have higher ids.}
        time: {type: string, format: date-time, description: The time.}
        kind: {type: string, enum: [change, sign_in, refusal, password_reveal, sql_ticket], description: What happened.}
        action: {type: string, description: The route or the command.}
        actor:
          type: object
          properties:
            name: {type: string, description: 'The user''s email address, or the key''s name.'}
            user_id: {type: string, description: The user's id.}
            key_id: {type: integer, description: The API key's id.}
        address: {type: string, description: The client's address.}
        org_id: {type: string, description: The organization.}
        project_id: {type: string, description: The project.}
        details: {type: object, description: 'Further strings, such as the branch and the role.'}
    SsoSettings:
      type: object
      properties:
        issuer: {type: string, description: The issuer URL. It is empty if single sign-on is off.}
        client_id: {type: string, description: The client id.}
        label: {type: string, description: The provider's name on the sign-in page.}
        scopes: {type: string, description: 'The scopes to request, separated by spaces.'}
        groups_claim: {type: string, description: The claim that lists a user's groups.}
        mappings:
          type: array
          description: The roles that groups give.
          items:
            type: object
            properties:
              group: {type: string, description: 'The group, or `*` for everyone.'}
              org_id: {type: string, description: The organization.}
              role: {type: string, enum: [guest, viewer, member, admin], description: The role.}
        required: {type: boolean, description: Whether single sign-on is required.}
        has_client_secret: {type: boolean, description: Whether a client secret is stored.}
        redirect_uri: {type: string, description: The URI to register with the provider.}
    Organization:
      type: object
      properties:
        id: {type: string, description: The id.}
        name: {type: string, description: The name.}
        handle: {type: string, description: '`helium` for the default organization, and otherwise the id.'}
        plan: {type: string, description: Always `self_hosted`.}
        managed_by: {type: string, description: Always `console`.}
        created_at: {type: string, format: date-time, description: When it was created.}
        updated_at: {type: string, format: date-time, description: The same as `created_at`.}
    Error:
      type: object
      properties:
        message: {type: string, description: 'What failed, often followed by advice.'}
        request_id:
          type: string
          description: The id under which `control.log` has the cause of an error inside the server.
        code: {type: string, description: '`NO_CAPACITY` if the server is too full to start an endpoint. Otherwise empty.'}
      required: [message]
